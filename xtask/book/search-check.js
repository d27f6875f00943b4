// Usage: node search-check.js BOOK ALERT...
//
// Runs the scripts of a built book, and checks what its search finds.
"use strict";

const fs = require("node:fs");
const path = require("node:path");
const vm = require("node:vm");

// The first result must have these words of the users.
const PHRASES = [
    "point-in-time recovery", "split brain", "high availability", "follower reads", "sharding", "multi-region",
    "change data capture", "connection pool", "disaster recovery", "rolling upgrade", "dead_node_timeout",
];
// The page of flags is full of these words, and must not be among the first results.
const COMMON_WORDS = ["backup", "restore", "certificate", "timeout", "member add", "snapshot", "token", "password"];
const FLAGS = "reference/flags.html";
const FIRST = 5;

const [book, ...alerts] = process.argv.slice(2);
const page = vm.createContext({ search: {}, console });
page.window = page;
for (const name of ["elasticlunr-", "searchindex-", "ranking-"]) {
    const file = fs.readdirSync(book).find((file) => file.startsWith(name));
    vm.runInContext(fs.readFileSync(path.join(book, file), "utf8"), page);
}
const index = page.elasticlunr.Index.load(page.search.index);
const plain = (text) => text.toLowerCase().replace(/[\s-]+/g, " ");

function expect(query, what, holds) {
    const results = index.search(query, page.search.search_options).slice(0, FIRST).map(({ ref, doc }) => ({
        url: page.search.doc_urls[ref],
        hasPhrase: plain(`${doc.title} ${doc.body}`).includes(plain(query)),
    }));
    if (results.length > 0 && holds(results)) return;
    console.log(`a search for "${query}" must ${what}, but finds: ${results.map(({ url }) => url).join(" ")}`);
    process.exitCode = 1;
}

for (const phrase of PHRASES) {
    expect(phrase, "begin with a page that has this phrase", ([first]) => first.hasPhrase);
}
for (const alert of alerts) {
    const isRunbook = ({ url, hasPhrase }) => hasPhrase && url.startsWith("runbooks/");
    expect(alert, "find a runbook with this name", (results) => results.some(isRunbook));
}
for (const words of COMMON_WORDS) {
    expect(words, "not begin with flags", (results) => !results.some(({ url }) => url.startsWith(FLAGS)));
}
expect("--quota-backend-bytes", "find the flag", (results) => results.some(({ url }) => url.startsWith(FLAGS)));
