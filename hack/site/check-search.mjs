// Usage: node check-search.mjs SITE
// Fails unless the search of SITE ranks the expected page or section among the first three for each query.
import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";

const EXPECTED = {
  "shifting traffic between clusters": "guides/multi-cluster.html",
  "revoke leaked credentials": "guides/join.html",
  "how do I keep the real client IP": "guides/preserve-client-addresses.html",
  "upgrading to a new version": "guides/upgrade.html",
  "peering with my router": "guides/bgp.html",
  "hardware requirements": "faq.html#what-are-the-hardware-requirements",
  "expose udp service": "guides/expose-a-service.html#expose-a-udp-service",
  "load balancers per team": "faq.html#how-do-i-limit-the-number-of-load-balancers-per-team",
  "share ip between services": "guides/expose-a-service.html#share-an-address-between-services",
  "request timeout": "guides/ingress-tasks.html#set-request-timeouts",
  "log level": "guides/monitoring.html#change-the-log-level",
  "promethues alerts": "guides/monitoring.html", // A typing error.
  "uninst": "guides/uninstall.html", // An unfinished word.
  "drain a xylophone node": "guides/drain-a-node.html", // A word that no page has.
};

const site = process.argv[2];
const { createSearch } = await import(pathToFileURL(`${site}/assets/search/rank.js`));
const search = await createSearch(JSON.parse(readFileSync(`${site}/search.json`)).items);

for (const [query, want] of Object.entries(EXPECTED)) {
  const got = search(query).slice(0, 3).map((result) => result.location);
  if (!got.some((location) => location === want || location.startsWith(`${want}#`))) {
    console.error(`search for "${query}": got [${got.join(", ")}], want ${want} among them`);
    process.exitCode = 1;
  }
}
console.log(`checked ${Object.keys(EXPECTED).length} searches`);
