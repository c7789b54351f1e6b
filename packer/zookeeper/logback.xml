<?xml version="1.0" encoding="UTF-8"?>
<!--
  Everything to standard output, which the journal (or the lab) keeps. Without a configuration logback says DEBUG.

  Nothing is logged of a session that begins, logs in and ends as it should: a busy ensemble has thousands an hour, and each line
  is billed by CloudWatch Logs. A session that expires and a login that fails are logged.
-->
<configuration>
  <appender name="stdout" class="ch.qos.logback.core.ConsoleAppender">
    <encoder>
      <!--
        The routine lines come from the logger of ZooKeeperServer, which is needed at INFO for the rest. They are replaced by nothing.
        The dump of a request that failed loses its bytes, because they hold the znode's data and the hashes in its ACLs.
      -->
      <pattern>%replace(%d{ISO8601} [myid:%X{myid}] %-5p [%t:%C{1}@%L] %replace(%m){'^(Dumping request buffer[^:]*: ).*', '$1***'}%n){'^.*\] (got auth packet|Session 0x\w+: (auth success|adding SASL)|Submitting \w+ closeSession request) .*\n$', ''}</pattern>
    </encoder>
  </appender>
  <!-- One line each time that this server looks for a leader. zkboot is started when this file changes. -->
  <appender name="elections" class="ch.qos.logback.core.FileAppender">
    <file>${zkboot.elections:-/dev/null}</file>
    <append>false</append>
    <encoder>
      <pattern>%replace(%d{ISO8601} %m%n){'^\S+ \S+ (?!LOOKING).*\n$', ''}</pattern>
    </encoder>
  </appender>
  <!--
    With audit.enable, one line for each write. Clients choose parts of it, so it has an appender of its own: no znode's name can
    hide a line, and no line break can begin a false one. A refused write is routine, and not the ERROR that ZooKeeper calls it.
    zkboot's write probe is left out.

    The field acl has a password's unsalted hash (digest:NAME:HASH:PERMS), or the password itself if a client sends one by mistake
    (also as auth:NAME:PASSWORD:PERMS). Both become ***. ZooKeeper puts nothing between two entries, so a secret ends where
    permissions are followed by a scheme or by the end of the field. No replacement passes a tab, so none can hide another field.
  -->
  <appender name="audit" class="ch.qos.logback.core.ConsoleAppender">
    <encoder>
      <pattern>%replace(%d{ISO8601} [myid:%X{myid}] INFO  [audit] %replace(%replace(%m){'\R', ' '}){'(\tacl=|\G(?!^))([^\t]*?(?:digest:[^:\t]*:|auth:(?!:)))[^\t]*?(?=:[cdrwa]*+\t|:[cdrwa]*(?:world|auth|digest|ip|x509|sasl):|\t)', '$1$2***'}%n){'^.*\toperation=setData\tznode=/zkboot/none\tresult=failure\n', ''}</pattern>
    </encoder>
  </appender>
  <logger name="org.apache.zookeeper.audit.Slf4jAuditLogger" additivity="false">
    <appender-ref ref="audit"/>
  </logger>
  <logger name="org.apache.zookeeper.server.quorum.QuorumPeer">
    <appender-ref ref="elections"/>
  </logger>
  <logger name="org.apache.zookeeper.server.quorum.LeaderSessionTracker" level="WARN"/>
  <logger name="org.apache.zookeeper.server.quorum.LearnerSessionTracker" level="WARN"/>
  <logger name="org.apache.zookeeper.server.quorum.UpgradeableSessionTracker" level="WARN"/>
  <logger name="org.apache.zookeeper.server.auth.SaslServerCallbackHandler" level="WARN"/>
  <logger name="org.apache.zookeeper.server.auth.X509AuthenticationProvider" level="WARN"/>
  <!-- Each four-letter word is logged at INFO, and zkboot asks each minute. -->
  <logger name="org.apache.zookeeper.server.NIOServerCnxn" level="WARN"/>
  <logger name="org.apache.zookeeper.server.NettyServerCnxn" level="WARN"/>
  <!-- The command line tools ask for less. -->
  <root level="${log.level:-INFO}">
    <appender-ref ref="stdout"/>
  </root>
</configuration>
