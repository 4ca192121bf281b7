/**
 * Generates the three text pages that accompany the interactive learn page (see `site.ts`):
 *
 * - `go.html` shows each _pattern_ of `examples/go-patterns`: a concurrency idiom in Go, and its counterpart
 *   in Effect. Below them are the _places_, the functions of the real node that use the pattern (see
 *   `patterns/places.ts`).
 * - `rules.html` shows the source of each _rule_, a function of the node that a step of a story links to (see
 *   `rules.ts`).
 * - `more.html` lists all stories, and the scenarios of the scripted tests.
 *
 * All code on these pages is read from the repository. If a function has moved, the build throws.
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
const patternsDirectory = path.join(root, "examples/go-patterns")

/** A text with commands that the learn page can play: a story, or a scenario of the scripted tests. */
export interface Script {
  /** Identifies the script in the page's address, as in `./#split-vote`. */
  readonly name: string
  /** The contents of the script's file, without the output that the tests expect. */
  readonly text: string
}

/** Writes the three pages into `directory`. */
export const writePages = (
  directory: string,
  stories: ReadonlyArray<Script>,
  scenarios: ReadonlyArray<Script>
): void => {
  fs.writeFileSync(path.join(directory, "go.html"), goPage())
  fs.writeFileSync(path.join(directory, "rules.html"), rulesPage(stories))
  fs.writeFileSync(path.join(directory, "more.html"), morePage(stories, scenarios))
}

// The parts that the pages share

const escapeHtml = (text: string): string =>
  text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll('"', "&quot;")

/** Turns plain text into HTML. What is between backticks becomes a `<code>` element. */
const prose = (text: string): string => escapeHtml(text).replaceAll(/`([^`]+)`/g, "<code>$1</code>")

/**
 * Returns a whole page with the navigation bar, in which the link to `file` is marked as the current page.
 */
const renderPage = (file: string, title: string, body: string): string => {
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

// highlight.js marks tokens with CSS classes. Inline styles would violate the page's Content-Security-Policy.
highlighter.registerLanguage("go", go)
highlighter.registerLanguage("typescript", typescript)

/** Renders highlighted code. `tabindex` lets the block take the focus, so that the keyboard can scroll it. */
const listing = (code: string, language: "go" | "typescript"): string =>
  `<pre tabindex="0">${highlighter.highlight(code.trim(), { language }).value}</pre>`

const tableOfContents = (sections: ReadonlyArray<{ readonly id: string; readonly title: string }>): string =>
  `<nav aria-label="Contents"><ol class="contents">
${sections.map(({ id, title }) => `<li><a href="#${id}">${prose(title)}</a></li>`).join("\n")}
</ol></nav>`

const titleOf = (script: string): string => prose(/^# (.*)$/m.exec(script)![1]!)

/** Renders a list item for each script, with a link that plays it on the learn page. */
const linksTo = (scripts: ReadonlyArray<Script>): string =>
  scripts.map(({ name, text }) => `<li><a href="./#${name}">${titleOf(text)}</a></li>`).join("\n")

// go.html

/** One half of a pattern: the version in Go, or that in Effect. */
interface Version {
  readonly text: string
  readonly code: string
}

interface Pattern {
  /** The anchor of the pattern's section: `channels` for `06-channels.ts`. */
  readonly id: string
  readonly title: string
  readonly places: ReadonlyArray<Place>
  readonly go: Version
  readonly effect: Version
}

/**
 * Reads a pattern from its TypeScript file, and from the Go file of the same name.
 *
 * The TypeScript file begins with a comment of three paragraphs: the title, one that starts with "Go: ", and
 * one that starts with "Effect: ". Later comments belong to the code.
 */
const readPattern = (file: string): Pattern => {
  const source = fs.readFileSync(path.join(patternsDirectory, file), "utf8")
  const [, header = "", code = ""] = /^([^]*?\n) \*\/\n([^]*)/.exec(source) ?? []
  const [title = "", goText = "", effectText = ""] = paragraphsOf(header)
  const goSource = fs.readFileSync(path.join(patternsDirectory, file.replace(/ts$/, "go")), "utf8")
  return {
    id: file.replace(/^\d+-|\.ts$/g, ""),
    title: title.replace(/\.$/, ""),
    places: places.filter(({ pattern }) => file === `${pattern}.ts`),
    go: { text: goText.replace("Go: ", ""), code: withoutGoBoilerplate(goSource) },
    effect: { text: effectText.replace("Effect: ", ""), code: withoutEffectBoilerplate(code) }
  }
}

/** Splits a block comment into paragraphs, each on one line and without the comment's asterisks. */
const paragraphsOf = (comment: string): ReadonlyArray<string> =>
  comment
    .replaceAll(/^(\/\*| \*) ?\*?/gm, "")
    .trim()
    .split(/\n\s*\n/)
    .map((paragraph) => paragraph.replaceAll(/\s*\n\s*/g, " ").trim())

/** Removes the package clause and the imports. */
const withoutGoBoilerplate = (code: string): string =>
  code.replace(/^package main\n\nimport (\([^)]*\)|.*)\n/, "")

/** Removes the imports, and the final call of `runAlone`, which lets the file run as a program. */
const withoutEffectBoilerplate = (code: string): string =>
  code.replaceAll(/^import .*\n/gm, "").replace(/^runAlone\([^]*/m, "")

/** The text is capitalized here, because in the comment it follows a colon. */
const renderVersion = (name: "Go" | "Effect", { code, text }: Version): string =>
  `<div>
<h3>${name}</h3>
<p>${prose(text[0]!.toUpperCase() + text.slice(1))}</p>
${listing(code, name === "Go" ? "go" : "typescript")}
</div>`

const renderPlace = (place: Place): string =>
  `<div class="place">
<div>
<h3>In the node: <code>${labelOf(place)}</code></h3>
<p>${prose(place.text)}</p>
<p class="file">${place.file}</p>
</div>
${listing(codeOf(place), "typescript")}
</div>`

const goPage = (): string => {
  // The file of a pattern starts with its number, unlike helpers such as `runAlone.ts`.
  const patterns = fs
    .readdirSync(patternsDirectory)
    .filter((file) => /^\d.*\.ts$/.test(file))
    .toSorted()
    .map(readPattern)
  const sections = patterns.map(
    (
      pattern,
      index
    ) => `<section class="pattern" id="${pattern.id}"><h2>${index + 1}. ${prose(pattern.title)}</h2>
${renderVersion("Go", pattern.go)}${renderVersion("Effect", pattern.effect)}
${pattern.places.map(renderPlace).join("\n")}</section>`
  )
  return renderPage(
    "go.html",
    "From Go to Effect",
    `<p class="lead">Patterns of Go programs for Raft, as in the labs of MIT 6.5840, and what replaces them in Effect. The
Effect programs are files of effect-raft, and its tests run them. Below each is the code of the real node that uses the
pattern.</p>
${tableOfContents(patterns)}
${sections.join("\n")}`
  )
}

// rules.html

/** Renders the source of a rule, with links to the stories that name it. */
const renderRule = (rule: string, stories: ReadonlyArray<Script>): string => {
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

const rulesPage = (stories: ReadonlyArray<Script>): string => {
  const names = Array.from(rulesIn(stories.map(({ text }) => text).join("\n"))).toSorted()
  return renderPage(
    "rules.html",
    "The rules in the code",
    `<p class="lead">Each step of a story links to one of these functions of effect-raft. They are read from the source when
the page is built. Section numbers are those of the Raft paper.</p>
${tableOfContents(names.map((name) => ({ id: name, title: `\`${name}\`` })))}
${names.map((name) => renderRule(name, stories)).join("\n")}`
  )
}

// more.html

const morePage = (stories: ReadonlyArray<Script>, scenarios: ReadonlyArray<Script>): string =>
  renderPage(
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
