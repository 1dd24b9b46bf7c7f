// Ranks the contents of Zensical's search.json. Zensical's own search needs every word in one section, and has no stemming.
import MiniSearch from "./minisearch/index.js";
import { stemmer } from "./stemmer/index.js";

const MAX_RESULTS = 20;
const SECTIONS_PER_PAGE = 3;
const PASSAGE_TERMS = 10;
const STOP_WORDS = new Set(`a an and are as at be by can do does for from how i if in is it me must my of on or our
  s should still t that the this to vs we what when where which why will with you your`.split(/\s+/));
// Words that readers type, and the words that the documentation uses for them.
const SYNONYMS = new Map(Object.entries({
  auth: "authentication",
  cert: "certificate",
  comparison: "compare",
  config: "configuration",
  ip: "address",
  k8s: "kubernetes",
  max: "maximum",
  ssl: "tls",
  vip: "address",
  whitelist: "allowlist",
}).map((words) => words.map(stemmer)));
const ENTITIES = { "&lt;": "<", "&gt;": ">", "&amp;": "&", "&quot;": '"', "&#x27;": "'", "&#39;": "'" };

// "Load balancer" is one word, or it would outweigh the rest of a query.
export const WORD = /load balanc(?:ers?|ing)|[\p{L}\p{N}]+(?:\.\d+)*/giu;

function weight(page) {
  if (/^(guides\/|faq|getting-started|troubleshooting)/.test(page)) return 1.25;
  if (/^(source\/|reference\/(api|cli|rbac)\.|architecture|decisions|proposals|releasing)/.test(page)) return 0.6;
  return 1;
}

export function toTerm(word) {
  const lower = word.toLowerCase().replace(" ", "");
  if (STOP_WORDS.has(lower)) return null;
  if (lower === "https") return lower; // The stemmer takes it for a plural.

  const stem = stemmer(lower);
  return SYNONYMS.get(stem) ?? stem;
}

// Splits names such as PoolExhausted, so that "pool exhausted" finds them too.
function withParts(word) {
  const parts = word.split(/(?<=[a-z])(?=[A-Z][a-z])/);
  return parts.length > 1 ? [word, ...parts] : [word];
}

function toWords(text) {
  return text.match(WORD) ?? [];
}

function toTerms(text) {
  return toWords(text).flatMap(withParts).map(toTerm).filter(Boolean);
}

function plainText(html) {
  return html.replace(/<\/?code>/g, "").replace(/<[^>]*>/g, " ").replace(/&#?\w+;/g, (entity) => ENTITIES[entity] ?? entity);
}

async function createIndex(documents, boost) {
  const index = new MiniSearch({
    fields: Object.keys(boost),
    tokenize: (text) => toWords(text).flatMap(withParts),
    processTerm: toTerm,
    searchOptions: {
      boost,
      tokenize: toWords,
      weights: { prefix: 0.1 },
      prefix: (term, i, terms) => i === terms.length - 1,
      // Only a word that no page has is taken for a typing error.
      fuzzy: (term) => (index.search(term, { fuzzy: false, processTerm: String }).length ? false : 0.25),
    },
  });
  await index.addAllAsync(documents, { chunkSize: 20 });
  return index;
}

// Returns the share of terms that are in others.
function share(terms, others) {
  return terms.filter((term) => others.includes(term)).length / (terms.length || 1);
}

// Rewards a section whose heading says what the query says, or that has the query's words near each other.
function closeness(section, queryTerms, matchedTerms) {
  const heading = share(queryTerms, section.headingTerms) * (1 + share(section.headingTerms, matchedTerms));
  let passage = 0;
  section.textTerms.forEach((term, i, terms) => {
    if (queryTerms.includes(term)) passage = Math.max(passage, share(queryTerms, terms.slice(i, i + PASSAGE_TERMS)));
  });
  return 1 + heading ** 2 / 4 + passage ** 2;
}

// Returns a function that finds the best sections for a query.
export async function createSearch(items) {
  const pageTitles = new Map();
  const sections = items.map((item, id) => {
    const page = item.location.split("#")[0];
    const title = plainText(item.title);
    if (!pageTitles.has(page)) pageTitles.set(page, title);

    const prose = plainText(item.text.replace(/<pre.*?<\/pre>/gs, " "));
    return {
      id,
      location: item.location,
      page,
      pageTitle: pageTitles.get(page),
      title,
      text: plainText(item.text),
      prose,
      headingTerms: toTerms(title),
      textTerms: toTerms(`${title} ${prose}`),
    };
  });
  // Words outside code blocks are in both text and prose, and so count twice.
  const boost = { title: 1.2, pageTitle: 0.5, text: 0.5, prose: 0.5 };
  const index = await createIndex(sections.filter(({ text }) => text.trim()), boost);

  return (query) => {
    const queryTerms = toTerms(query);
    const hits = index.search(query).map(({ id, score, terms }) => {
      const section = sections[id];
      return { ...section, terms, score: score * closeness(section, queryTerms, terms) * weight(section.page) };
    });
    hits.sort((a, b) => b.score - a.score);

    const results = [];
    for (const hit of hits) {
      if (results.filter(({ page }) => page === hit.page).length < SECTIONS_PER_PAGE) results.push(hit);
      if (results.length === MAX_RESULTS) break;
    }
    return results;
  };
}
