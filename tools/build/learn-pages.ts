/**
 * The pages beside the stories, which are only text: "From Go to Effect", the rules in the code, and "More".
 */
import * as fs from "node:fs"
import * as path from "node:path"
import highlighter from "highlight.js/lib/core"
import go from "highlight.js/lib/languages/go"
import typescript from "highlight.js/lib/languages/typescript"
import { toHtml } from "./html.ts"
import { codeOf, labelOf, type Place, places } from "./patterns/places.ts"
import { rulesIn, sourceOf } from "./rules.ts"

const root = path.resolve(import.meta.dirname, "../..")
const patterns = path.join(root, "examples/go-patterns")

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

/**
 * The code of a pattern: what is between its imports and the call that runs it alone, and its explanation.
 */
const patternOf = (file: string) => {
  const text = fs.readFileSync(path.join(patterns, file), "utf8")
  // Only the first comment is the explanation. Later ones belong to the code.
  const [, comment = "", code = ""] = /^([^]*?\n) \*\/\n([^]*)/.exec(text) ?? []
  const [title = "", inGo = "", effect = ""] = comment
    .replaceAll(/^(\/\*| \*) ?\*?/gm, "")
    .trim()
    .split(/\n\s*\n/)
    .map((paragraph) => paragraph.replaceAll(/\s*\n\s*/g, " ").trim())
  return {
    id: file.replace(/^\d+-|\.ts$/g, ""),
    title: title.replace(/\.$/, ""),
    places: places.filter(({ pattern }) => file === `${pattern}.ts`),
    go: { text: inGo.replace("Go: ", ""), code: goCode(file.replace(/ts$/, "go")) },
    effect: {
      text: effect.replace("Effect: ", ""),
      code: code.replaceAll(/^import .*\n/gm, "").replace(/^runAlone\([^]*/m, "")
    }
  }
}

const goCode = (file: string): string =>
  fs.readFileSync(path.join(patterns, file), "utf8").replace(/^package main\n\nimport (\([^)]*\)|.*)\n/, "")

// It marks tokens with classes. Inline styles would violate the page's Content-Security-Policy.
highlighter.registerLanguage("go", go)
highlighter.registerLanguage("typescript", typescript)

/** It can take the focus, so that the keyboard can scroll it. */
const listing = (code: string, language: "go" | "typescript"): string =>
  `<pre tabindex="0">${highlighter.highlight(code.trim(), { language }).value}</pre>`

const contents = (sections: ReadonlyArray<{ readonly id: string; readonly title: string }>): string =>
  `<nav aria-label="Contents"><ol class="contents">
${sections.map(({ id, title }) => `<li><a href="#${id}">${prose(title)}</a></li>`).join("\n")}
</ol></nav>`

const side = (
  name: "Go" | "Effect",
  { code, text }: { readonly text: string; readonly code: string }
): string =>
  `<div>
<h3>${name}</h3>
<p>${prose(text[0]!.toUpperCase() + text.slice(1))}</p>
${listing(code, name === "Go" ? "go" : "typescript")}
</div>`

const inTheNode = (place: Place): string =>
  `<div class="place">
<div>
<h3>In the node: <code>${labelOf(place)}</code></h3>
<p>${prose(place.text)}</p>
<p class="file">${place.file}</p>
</div>
${listing(codeOf(place), "typescript")}
</div>`

const fromGo = (): string => {
  const all = fs
    .readdirSync(patterns)
    .filter((file) => /^\d.*\.ts$/.test(file))
    .toSorted()
    .map(patternOf)
  const sections = all.map(
    (pattern, at) => `<section class="pattern" id="${pattern.id}"><h2>${at + 1}. ${prose(pattern.title)}</h2>
${side("Go", pattern.go)}${side("Effect", pattern.effect)}
${pattern.places.map(inTheNode).join("\n")}</section>`
  )
  return pageOf(
    "go.html",
    "From Go to Effect",
    `<p class="lead">Patterns of Go programs for Raft, as in the labs of MIT 6.5840, and what replaces them in Effect. The
Effect programs are files of effect-raft, and its tests run them. Below each is the code of the real node that uses the
pattern.</p>
${contents(all)}
${sections.join("\n")}`
  )
}

/** A story, or a scenario of the tests: a script, without its traces. */
export interface Script {
  readonly name: string
  readonly text: string
}

const titleOf = (script: string): string => prose(/^# (.*)$/m.exec(script)![1]!)

const linksTo = (scripts: ReadonlyArray<Script>): string =>
  scripts.map(({ name, text }) => `<li><a href="./#${name}">${titleOf(text)}</a></li>`).join("\n")

const ruleOf = (rule: string, stories: ReadonlyArray<Script>): string => {
  const { code, file } = sourceOf(rule)
  return `<section class="source" id="${rule}">
<h2><code>${rule}</code></h2>
<div>
<p class="file">${file}</p>
<h3>In the stories</h3>
<ul>${linksTo(stories.filter(({ text }) => rulesIn(text).has(rule)))}</ul>
</div>
${listing(code, "typescript")}
</section>`
}

const rules = (stories: ReadonlyArray<Script>): string => {
  const names = Array.from(rulesIn(stories.map(({ text }) => text).join("\n"))).toSorted()
  return pageOf(
    "rules.html",
    "The rules in the code",
    `<p class="lead">Each step of a story links to one of these functions of effect-raft. They are read from the source when
the page is built. Section numbers are those of the Raft paper.</p>
${contents(names.map((name) => ({ id: name, title: `\`${name}\`` })))}
${names.map((name) => ruleOf(name, stories)).join("\n")}`
  )
}

const more = (stories: ReadonlyArray<Script>, scenarios: ReadonlyArray<Script>): string =>
  pageOf(
    "more.html",
    "All stories and scenarios",
    `<h2>Stories</h2>
<ol>
${linksTo(stories)}
</ol>
<h2>Code</h2>
<p class="lead"><a href="rules.html">The rules in the code</a> has the function behind each step of the stories.</p>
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
  fs.writeFileSync(path.join(directory, "rules.html"), rules(stories))
  fs.writeFileSync(path.join(directory, "more.html"), more(stories, scenarios))
}
