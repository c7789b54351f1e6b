"""The import paths and names of 0.1.0 to 0.7.0 that have changed since. The former ones still work, through this table.

A renamed parameter goes into `legacy.parameters`, and a renamed method or field into `legacy.members`. If the parameters of a
kept name change in another way, point its line at a function in `legacy` that also takes the former ones (`legacy.arguments`).
"""

from collections.abc import Mapping, Sequence
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import ModuleType

from zkboot.legacy.arguments import Function, accepts, with_former_keywords

# Each line has the former module, the present module, and the names that went there: NAME, FORMER=PRESENT, or * for all others.
TABLE = """\
actions.configurations actions.configurations seed_alone=configuration_of_seed gone_on_without_me=committed_without_me
actions.configurations actions.configurations newest_told=newest_reported with_me_watching=with_me_as_observer
actions.configurations policy.configurations *
actions.given actions.context *
actions.given legacy.first_release Act=ActionContext
actions.gone actions.old_reports *
actions.gone legacy.first_release forget_the_gone outlived
actions.lost_record actions.writing *
actions.members actions.members changed=change_members expect_no_more=expect_no_new_data
actions.members actions.members expect_successors=expect_quorum_without_me through=server_to_ask told=with_voters
actions.old_reports actions.old_reports forget_the_gone=delete_old_reports
actions.old_reports policy.reports told_at
actions.server actions.server stop_own=stop
actions.writing actions.writing says=what_to_report
actions.writing policy.reports what_to_report
adoptable migrate.adoptable *
adoptions operator.adopt *
aws.descriptions legacy.aws *
aws.logs aws.logs Told=StoredEvent
aws.segments legacy.aws refusal
backup.cold upkeep.cold *
backup.copies legacy.backups bring=copy_missing copy=copy_backup copy_missing is_another_backup is_anothers=is_another_backup
backup.copies upkeep.copies * lacking=missing
backup.drill legacy.backups drill unpack
backup.drill legacy.first_release compare expected loaded sentence
backup.drill restore.drill *
backup.lease upkeep.lease * Held=LeaseTaken
backup.making legacy.backups already_backed_up begin copy finish hot make needless=already_backed_up still_current stopped upload
backup.making upkeep.making *
backup.manifest legacy.constants ZXID
backup.node upkeep.node * look=read_node
backup.old_archives legacy.backups delete_outdated
backup.old_archives upkeep.old_archives *
backup.prune legacy.backups delete plan prune
backup.prune upkeep.prune *
backup.restore legacy.backups NodeBackups
backup.restore legacy.constants split
backup.restore restore.unpack *
backup.schedule upkeep.schedule *
backup.scratch restore.scratch *
backup.seen backup.age_file * Seen=NewestBackup
backup.set_aside legacy.backups give_up=delete_outdated
backup.set_aside upkeep.old_archives * WHILE=KEPT_FOR
backup.sizes text *
backup.store backup.store Store=ObjectStore
backup.survey backup.survey Source=DataFolders
backup.table legacy.backups of_catalogue read=read_table
backup.table upkeep.table *
backup.tasks legacy.backups copies_of copy_over delete_old drill_scheduled due gap_after gap_in_any make_now merge_stream
backup.tasks legacy.backups own=own_backups own_backups prune_now pruned=prune_now scheduled superseded typed=make_now
backup.tasks upkeep.copies any_copy copy_is_late
backup.tasks upkeep.due is_kept
backup.tasks upkeep.inventory remember was_drilled was_verified
backup.tasks upkeep.lease T
backup.tasks upkeep.tasks *
backup.turn upkeep.schedule * LOOK=TIMER_PERIOD
backup.unpacked restore.unpacked *
backup.verify legacy.backups chosen load mark mark_damaged verify
backups backup.tasks *
backups legacy.first_release due remember
cli cli.parser * STATED=RECORDED
cli legacy.constants LATER
cli legacy.first_release Ended
cli.boot_result host.logs look=where_to_look
cli.boot_result legacy.constants RECOVERY SERVER
cli.bucket cli.migrate import_
cli.commands cli.bucket BESIDE_A_SERVER backup backups history import_ prune show verify restore
cli.commands cli.look config logs plan status version
cli.commands cli.migrate adopt
cli.commands cli.repair authority create leave pause reseed resume
cli.commands cli.services *
cli.help cli.parser *
cli.log_search text SECONDS
cli.parser legacy.constants LATER Help RECORDED function_of
cli.past legacy.backups history=format_history
cli_commands cli.commands *
cli_shared cli.shared *
clock host.clock *
commands legacy.first_release carry_out follow own_archive
commands operator.commands *
compat legacy.commands *
documents record.documents *
ending cli.boot_result *
explain legacy.first_release failing
explain legacy.policy *
figures monitoring.figures *
importing migrate *
importing.given migrate.inputs *
importing.importing backup.repository MODE=IMPORT
importing.importing legacy.backups bring
importing.importing migrate.importing *
importing.loading migrate.loading *
legacy.aws_keys settings.aws_keys *
legacy.names legacy.constants JSON_KEYS
legacy.names legacy.names RENAMED=TABLE MOVED=TABLE
light legacy.first_release Facts
light loop.quick_check *
lock loop.lock *
logs monitoring.logs *
logs.batches legacy.first_release event
logs.batches monitoring.logs.batches *
logs.journal monitoring.logs.journal *
logs.ship monitoring.logs.ship *
logs.story monitoring.logs.story *
loop.observe legacy.loop LAST_WITHOUT_BACKUP
loop.observe loop.observe behind=is_outdated look=find_quorum looks_for_another=needs_second_server who=own_identity
loop.pause legacy.loop holding
loop.pause policy.rules HELD
loop.quick_check legacy.loop Command understood
loop.repeat legacy.loop Leaving
loop.repeat loop.repeat gone=has_left news=without_repeats reported=may_go_on
loop.repeat loop.rest *
loop.repeat policy.shared TAKEN_OUT
loop.say text instant instant_in_ms of_instant readable
loop.turn legacy.loop hook_to_keep launching mark_over mended register why_not_started
loop.turn loop.chores keep_names
loop.turn loop.hooks KEEP PATIENCE SELDOM
loop.turn loop.turn ends_at_once=why_not_started look=observe_and_decide settle_light=allow_quick_checks
loop.turn policy.reports refreshed report_interval
loop.turn policy.rules STARTS
metrics monitoring.metrics *
model model Held=ConditionAge
monitoring.logs.story aws.session region_of_environment
monitoring.logs.story cli.log_search *
notes loop.memory *
observe loop.observe *
older_keys settings.aws_keys *
operator.adopt migrate.adopt * still_there=living_elsewhere take_in=adopt_server take_in_last=adopt_last_copy
operator.adopt migrate.adopt take_promise_back=end_promise
operator.adoptable migrate.adoptable *
operator.commands operator.commands acting=context_for_command followed=has_stopped given_up=what_is_lost
operator.commands operator.commands nothing_to_go_on_from=why_not_a_seed standing=say_how_to_cancel woken=wake_members
operator.difference restore.difference *
operator.first_record restore.first_record *
operator.former_settings legacy.constants SECRET
operator.former_settings migrate.former_settings *
operator.restore legacy.backups choose pick whose
operator.restore legacy.backups Asked Chosen
operator.restore legacy.constants instant_of
operator.restore restore.first_record begin cluster_id why_not_now who_has_data going_on=why_not_now held=who_has_data
operator.restore restore.whole *
operator.restore_path legacy.backups past_of
operator.restore_path legacy.constants left
operator.restore_path loop.say printable=readable
operator.restore_path restore.moment not_yet
operator.restore_path restore.restore_path *
operator.restore_path zookeeper.znodes FORBIDDEN
operator.subtree legacy.constants COUNTED count_on
operator.subtree restore.subtree *
operator.subtree zookeeper.znodes ANYBODY
policy policy noted=conditions
policy.alone policy.no_quorum * what_it_ran_on=why_it_may_not_run
policy.alone policy.pending leads_in_vain cannot_commit
policy.beginning policy.creating *
policy.belonging policy.conflicts *
policy.cluster_view policy.cluster_view held_here=damaged_if_foreign
policy.cluster_view policy.terms *
policy.cluster_view policy.trust damaged_if_foreign deleted_beneath
policy.leader policy.leader duty=next_change kept_here=why_it_stays
policy.leaving policy.terminating *
policy.lost policy.majority_lost * outlived=replaced_data
policy.majority_lost legacy.policy standing_still=stopped_by_command stopped_by_command
policy.majority_lost policy.majority_lost account=last_known_data besides=reports_of_others silent=without_valid_report
policy.majority_lost policy.majority_lost standing=compared_with_members
policy.newcomer policy.joining *
policy.no_quorum legacy.policy too_soon_to_tell
policy.shared policy.pending may_have_committed pending_is_over without_lost_proposal
policy.shared policy.shared silence=not_serving_for over=replaced_generation promised_later=why_it_cannot_follow
policy.shared policy.shared untaken=not_adopted
policy.terms legacy.policy PARAMETER
reconcile legacy.first_release Turn hook_to_keep mended refreshed settle_light
reconcile loop.turn * silence=say_nothing
record record.store *
record.documents record.fields HIGHEST_ZXID
render cli.output *
render legacy.first_release status status_json
restores legacy.first_release passed_over
restores operator.restore *
say loop.say * silence=mute
settings settings.loading *
settings.keys settings.forms URL HEAP DOMAIN PREFIX
settings.problems settings.contradictions PORTS between
settings_keys settings.keys *
settings_problems legacy.constants COMPRESSION UNBEARABLE VERIFIED WRITTEN_PREFIXES
settings_problems legacy.first_release of_extra
settings_problems settings.problems *
settings_problems settings.properties DIGESTS LOGIN
stream.history legacy.backups read=read_history
stream.history restore.history *
stream.keep legacy.backups merge
stream.moment legacy.backups earliest find subtree_of znodes_at
stream.moment restore.moment *
stream.reach legacy.backups look of_backups
stream.reach restore.reach *
stream.replay legacy.backups mark_damaged=mark_segments read=read_stream
stream.replay legacy.constants PIECE Piece as_log
stream.replay stream.replay Part=Span
stream.segments backup.place prefix_of=stream_prefix
stream.verify legacy.constants MANY
stream.verify restore.verify *
systemd host.systemd *
timers host.timers *
tls.folder zookeeper.tls_folder *
tls.levels model Level
tls.levels tls.levels WISHES=WANTED_LEVEL of_newcomer=for_new_member
tls.renewal operator.renewal *
tls.told tls.status * Told=TlsStatus
tls.wish settings.tls_properties by_hand
tls.zoo_cfg settings.tls_properties *
turns legacy.first_release glance rest watch_addresses
turns loop.repeat * settled=is_healthy
words policy.cluster_view * Words=ClusterView
zookeeper.configuration zookeeper.pending kept kept_file next_file proposed
zookeeper.contents zookeeper.contents Way=LogPart short_of=ends_too_early
zookeeper.files files *
zookeeper.fourletter legacy.constants refused
zookeeper.metrics settings.metrics_properties *
zookeeper.service zookeeper.jvm MAIN LOG_FOLDER TLS_FLAGS arguments jars java expect_heap write_arguments
zookeeper.sizing legacy.first_release bytes_of
zookeeper.sizing settings.sizing *
zookeeper.tree legacy.first_release Effect
zookeeper.tree zookeeper.snapshot END NODE SESSION
zookeeper.tree zookeeper.transactions CHECK CREATE CREATE2 CREATE_CONTAINER CREATE_TTL DELETE DELETE_CONTAINER MULTI RECONFIG
zookeeper.tree zookeeper.transactions SET_DATA DIGEST HEADER INT
"""
_ENTRIES = [(old, new, name.split("=")) for old, new, *names in map(str.split, TABLE.splitlines()) for name in names]
MODULES = {old: new for old, new, name in _ENTRIES if name == ["*"]}
NAMES = {f"{old}.{name[0]}": f"{new}.{name[-1]}" for old, new, name in _ENTRIES if name != ["*"]}

# The rows of the policy were functions `row_N` and `then_N` in these modules.
ROWS = {"belonging": (1,), "leaving": (2,), "member": (3, 4, 5, 6), "newcomer": (7, 8), "alone": (9, 10, 11)}
ROWS |= {"beginning": (12, 13, 14, 15, 16), "lost": (17, 18, 19, 20, 21, 22)}
NAMES |= {f"policy.{old}.{kind}_{n}": f"legacy.policy.{kind}_{n}" for old in ROWS for n in ROWS[old] for kind in ("row", "then")}


def find(module: str, name: str) -> object:
    """The present object for `name` of the former `module` ("zkboot.words"). Raises AttributeError if there never was one."""
    old = module.removeprefix("zkboot.")
    home, _, new = NAMES.get(f"{old}.{name}", f"{MODULES.get(old, old)}.{name}").rpartition(".")
    if name.startswith("__") or (home, new) == (old, name) or f"{old}.{name}" in MODULES:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    return with_former_keywords(getattr(import_module(f"zkboot.{home}"), new))


def variant_in_place(name: str, present: Function, arguments: Sequence[object], named: Mapping[str, object]) -> Function:
    """The variant that accepts a call of a name in `zkboot.CHANGED_IN_PLACE`. It is `present` if the call is no former one."""
    if accepts(present, arguments, named):  # so its body has raised the error, and must not run again
        return present
    from zkboot.legacy.in_place import IN_PLACE

    return next((variant for variant in IN_PLACE[name] if accepts(variant, arguments, named)), present)


def find_spec(module: str) -> ModuleSpec | None:
    """Tell Python how to import a former module that no longer has a file."""
    return ModuleSpec(module, OldModule(), is_package=True) if module.removeprefix("zkboot.") in MODULES else None


class OldModule(Loader):
    """Makes a module that looks each of its names up in the table."""

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__getattr__"] = lambda name: find(module.__name__, name)
