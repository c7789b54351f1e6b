// The manual's search. It ranks the sections in sections.js by BM25, and shows each hit with its best passage.
//
// People paste whole lines of a log, so a hit need not have every word, and a pair of adjacent words counts as a term of its own.
// `Stemmer` and `stopwords` come from Sphinx's language_data.js.
"use strict";

const MAX_HITS = 20;
const EXCERPT_LENGTH = 300;
const TITLE_WEIGHT = 0.8;
const PAGE_TITLE_WEIGHT = 0.4;
const PASSAGE_WEIGHT = 0.7;
const PAIR_WEIGHT = 0.4;
// These pages mention everything, and cure nothing.
const BACKGROUND_PAGES = /^(CHANGELOG|CONTRIBUTING|tests\/|docs\/(README|decision-table|measurements|testing)\.)/;
const BACKGROUND_WEIGHT = 0.5;

// The manual's own words for what people type.
const SYNONYMS = {
  "add node": ["scale"],
  "add server": ["scale"],
  az: ["zone"],
  "back up": ["backup"],
  cluster: ["ensemble"],
  compromised: ["stolen"],
  corrupt: ["damaged"],
  enable: ["switch"],
  increase: ["raise", "enlarge"],
  "leaked key": ["stolen"],
  "leaked private": ["stolen"],
  "leaked password": ["stolen"],
  "lost quorum": ["no quorum"],
  memory: ["heap"],
  migrate: ["import", "adopt"],
  node: ["znode", "member", "instance"],
  price: ["cost"],
  "remove node": ["scale"],
  "remove server": ["scale"],
  resize: ["enlarge", "scale"],
  rollback: ["roll back"],
  rotate: ["change", "renew"],
  ssh: ["shell"],
  ssl: ["tls"],
  "who deleted": ["who changed"],
};

const WORD = /[A-Z]?[a-z]+\d*|[A-Z]+\d*(?![a-z])|\d+/g; // also each part of a name such as NoAuthException
const MIXED_CASE_NAME = /\b[A-Za-z]+[a-z][A-Z]\w+/g;
// What a line of a log has beside its message.
const LOG_NOISE = [
  /\d+([-:.,T]\d+){2,}Z?/g, // a time or an address
  /\b(0x|i-)[\da-f]+/g, // the id of a session or an instance
  /\b(INFO|WARN|ERROR)\b/g,
  /\[myid:\S*\]|\[\S+@\d+\]/g, // ZooKeeper's server id, thread and logger
  /\b(org|java|javax|io|com|[a-z])\.([a-z]+\.)+/g, // a Java package
];
const stemmer = new Stemmer();
const stems = new Map();

function stem(word) {
  if (!stems.has(word)) stems.set(word, stemmer.stemWord(word.toLowerCase()));
  return stems.get(word);
}

const toTerm = (words) => words.split(" ").map(stem).join(" ");
const STOP_TERMS = new Set([...stopwords].map(stem));
const SYNONYM_TERMS = new Map(Object.entries(SYNONYMS).map(([typed, own]) => [toTerm(typed), own.map(toTerm)]));

/** Return a text's terms: the stems of its words and names, and each pair of adjacent words. */
function findTerms(text) {
  const words = (text.match(WORD) ?? []).map(stem);
  const names = (text.match(MIXED_CASE_NAME) ?? []).map(stem);
  const pairs = words.slice(1).map((word, i) => `${words[i]} ${word}`);
  return [...words.filter((word) => !STOP_TERMS.has(word)), ...names, ...pairs];
}

function countTerms(text) {
  const terms = findTerms(text);
  const counts = new Map();
  for (const term of terms) counts.set(term, (counts.get(term) ?? 0) + 1);
  return { counts, length: terms.length };
}

const INDEX = SECTIONS.filter((section) => section.passages.length).map((section) => ({
  section,
  title: countTerms(section.title),
  page: countTerms(section.page),
  body: countTerms([section.title, ...section.passages].join("\n")),
  passages: section.passages.map(countTerms),
}));
const MEAN_LENGTH = INDEX.reduce((sum, entry) => sum + entry.body.length, 0) / INDEX.length;
const VOCABULARY = new Set(stems.values());

/** Return, for each term of a query: the forms that count as that term, the entries with one, and a weight. */
function parseQuery(query) {
  const message = LOG_NOISE.reduce((text, noise) => text.replace(noise, " "), query);
  return [...new Set(findTerms(message))].map((term) => {
    const completions = VOCABULARY.has(term) || term.length < 3 ? [] : [...VOCABULARY].filter((word) => word.startsWith(term));
    const forms = [term, ...(SYNONYM_TERMS.get(term) ?? []), ...completions];
    const entries = new Set(INDEX.filter(({ body }) => forms.some((form) => body.counts.has(form))));
    const isPair = forms.every((form) => form.includes(" "));
    return { forms, entries, weight: Math.log(1 + INDEX.length / (entries.size + 1)) * (isPair ? PAIR_WEIGHT : 1) };
  });
}

/** Return the BM25 score of a text, with k1 = 1.2 and b = 0.55. `usualLength` is the number of terms in a usual text of its kind. */
function score({ counts, length }, terms, usualLength) {
  let sum = 0;
  for (const { forms, weight } of terms) {
    const count = forms.reduce((total, form) => total + (counts.get(form) ?? 0), 0);
    sum += (weight * count) / (count + 1.2 * (0.45 + (0.55 * length) / usualLength));
  }
  return sum;
}

/** Whether the query names this section outright: an alarm of any cluster, or a message that begins with `halted:`. */
function isNamed({ address, title }, query) {
  if (address.startsWith("docs/halted.html#halted")) return /\bhalted:/.test(query);
  if (!/^docs\/alarms\.html#/.test(address) || !/^[a-z-]+$/.test(title)) return false;
  return new RegExp(`^${title}$|zkboot-[\\w-]+-${title}(-observers)?(?![\\w-])`, "i").test(query.trim());
}

/** Return the best sections for a query, each with the passage that matches best. */
function search(query, terms) {
  const hits = [];
  for (const entry of INDEX) {
    const { section, title, page, body, passages } = entry;
    const named = isNamed(section, query);
    const found = terms.filter(({ entries }) => entries.has(entry));
    if (!named && !found.length) continue;
    const passageScores = passages.map((passage) => score(passage, found, 60));
    const best = Math.max(...passageScores);
    const headings = TITLE_WEIGHT * score(title, found, 4) + PAGE_TITLE_WEIGHT * score(page, terms, 4);
    const sum = score(body, found, MEAN_LENGTH) + PASSAGE_WEIGHT * best + headings;
    const passage = section.passages[named ? 0 : passageScores.indexOf(best)];
    hits.push({ section, passage, named, score: sum * (BACKGROUND_PAGES.test(section.address) ? BACKGROUND_WEIGHT : 1) });
  }
  return hits.sort((a, b) => b.named - a.named || b.score - a.score).slice(0, MAX_HITS);
}

/** Return an element. Strings among its children stay text. */
function element(tag, properties, ...children) {
  const result = Object.assign(document.createElement(tag), properties);
  result.append(...children);
  return result;
}

/** Return the part of a passage that has most of the wanted stems, with these words marked. */
function makeExcerpt(passage, wanted) {
  const matches = [...passage.matchAll(WORD)].filter(([word]) => wanted.has(stem(word)));
  const startsBefore = matches.map(({ index }) => passage.lastIndexOf(" ", index - 40) + 1);
  const inside = (start) => matches.filter(({ index }) => index >= start && index < start + EXCERPT_LENGTH);
  const start = startsBefore.reduce((best, other) => (inside(other).length > inside(best).length ? other : best), 0);
  const end = `${passage} `.indexOf(" ", Math.min(start + EXCERPT_LENGTH, passage.length));
  const excerpt = element("p", {}, start ? "… " : "");
  let position = start;
  for (const { 0: word, index } of inside(start)) {
    excerpt.append(passage.slice(position, index), element("mark", {}, word));
    position = index + word.length;
  }
  excerpt.append(passage.slice(position, end), end < passage.length ? " …" : "");
  return excerpt;
}

function showHits(query) {
  const terms = parseQuery(query);
  const wanted = new Set(terms.flatMap(({ forms }) => forms));
  const items = search(query, terms).map(({ section, passage }) => {
    const page = section.page === section.title ? "" : element("small", {}, section.page);
    return element("li", {}, element("a", { href: section.address }, section.title), page, makeExcerpt(passage, wanted));
  });
  document.querySelector("#search-form input").value = query;
  document.querySelector("#search-summary").textContent = query && !items.length ? `No section has the words "${query}".` : "";
  document.querySelector("#search-hits").replaceChildren(...items);
}

showHits(new URLSearchParams(location.search).get("q") ?? "");
