/** The pages beside the stories, which are only text: "From Go to Effect" and "More". */
import * as fs from "node:fs"
import * as path from "node:path"
import { toHtml } from "./html.ts"
import { codeOf, labelOf, type Place, places } from "./patterns/places.ts"

const root = path.resolve(import.meta.dirname, "../..")
const patterns = path.join(root, "apps/demo/examples/patterns")

const escape = (text: string): string =>
  text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll('"', "&quot;")

/** Text with `code`. */
const prose = (text: string): string => escape(text).replaceAll(/`([^`]+)`/g, "<code>$1</code>")

const pageOf = (file: string, title: string, body: string): string => {
  const link = (to: string, text: string) =>
    `<a href="${to}"${to === file ? ' aria-current="page"' : ""}>${text}</a>`
  const content = `<body class="reading">
<header>
<a class="mark" href="./">effect-raft</a>
${link("./", "Stories")}
${link("go.html", "From Go to Effect")}
${link("more.html", "More")}
</header>
<main>
<h1>${title}</h1>
${body}
</main>
</body>`
  return toHtml({ title, body: content })
}

/** The code of a pattern: what is between its imports and the call that runs it alone, and its explanation. */
const patternOf = (file: string) => {
  const text = fs.readFileSync(path.join(patterns, file), "utf8")
  const [comment = "", code = ""] = text.split(/^ \*\/\n/m, 2)
  const [title = "", go = "", effect = ""] = comment
    .replaceAll(/^(\/\*| \*) ?\*?/gm, "")
    .trim()
    .split(/\n\s*\n/)
    .map((paragraph) => paragraph.replaceAll(/\s*\n\s*/g, " ").trim())
  return {
    title: title.replace(/\.$/, ""),
    places: places.filter(({ pattern }) => file === `${pattern}.ts`),
    go: { text: go.replace("Go: ", ""), code: goCode(file.replace(/ts$/, "go")) },
    effect: {
      text: effect.replace("Effect: ", ""),
      code: code.replaceAll(/^import .*\n/gm, "").replace(/^runAlone\([^]*/m, "")
    }
  }
}

const goCode = (file: string): string =>
  fs.readFileSync(path.join(patterns, file), "utf8").replace(/^package main\n\nimport (\([^)]*\)|.*)\n/, "")

const listing = (code: string): string =>
  `<pre>${escape(code.trim()).replaceAll(/(^|\s)(\/\/.*|\/\*\*[^]*?\*\/)/g, "$1<i>$2</i>")}</pre>`

const side = (name: string, { code, text }: { readonly text: string; readonly code: string }): string =>
  `<div>
<h3>${name}</h3>
<p>${prose(text[0]!.toUpperCase() + text.slice(1))}</p>
${listing(code)}
</div>`

const inTheNode = (place: Place): string =>
  `<div class="place">
<div>
<h3>In the node: <code>${labelOf(place)}</code></h3>
<p>${prose(place.text)}</p>
<p class="file">${place.file}</p>
</div>
${listing(codeOf(place))}
</div>`

const fromGo = (): string =>
  pageOf(
    "go.html",
    "From Go to Effect",
    `<p class="lead">Habits of Go programs for Raft, as in the labs of MIT 6.5840, and what replaces them in Effect. The
programs on the right are files of effect-raft, and its tests run them. Below each is the code of the real node that
uses the pattern.</p>
${fs
  .readdirSync(patterns)
  .filter((file) => /^\d.*\.ts$/.test(file))
  .toSorted()
  .map(patternOf)
  .map(
    ({ effect, go, places, title }) =>
      `<section class="pattern"><h2>${title}</h2>${side("Go", go)}${side("Effect", effect)}
${places.map(inTheNode).join("\n")}</section>`
  )
  .join("\n")}`
  )

/** A story, or a scenario of the tests: a script, without its traces. */
export interface Script {
  readonly name: string
  readonly text: string
}

const linksTo = (scripts: ReadonlyArray<Script>): string =>
  scripts
    .map(({ name, text }) => `<li><a href="./#${name}">${prose(/^# (.*)$/m.exec(text)![1]!)}</a></li>`)
    .join("\n")

const more = (stories: ReadonlyArray<Script>, scenarios: ReadonlyArray<Script>): string =>
  pageOf(
    "more.html",
    "All stories and scenarios",
    `<h2>Stories</h2>
<ol>
${linksTo(stories)}
</ol>
<h2>Scenarios of the tests</h2>
<p class="lead">The tests of effect-raft play these. Their texts are written for its developers: 3@2 is the entry at index 3, of
term 2. The sections are those of the Raft paper and of Diego Ongaro's thesis.</p>
<ul>
${linksTo(scenarios)}
</ul>`
  )

export const writePages = (
  directory: string,
  stories: ReadonlyArray<Script>,
  scenarios: ReadonlyArray<Script>
): void => {
  fs.writeFileSync(path.join(directory, "go.html"), fromGo())
  fs.writeFileSync(path.join(directory, "more.html"), more(stories, scenarios))
}
