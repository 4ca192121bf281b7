/**
 * Finds the links with which a Markdown text cites a test, such as `[survives a crash](crash.test.ts)`.
 * `main.ts` checks that the file still contains the link's text. Otherwise, a guide could go on saying that a
 * promise is tested after the test has been removed.
 */

export interface TestLink {
  /** The text of the link, which is a part of the title of a test or of a group of tests. */
  readonly words: string
  /** The path of the test file, relative to the Markdown file. */
  readonly target: string
}

/**
 * A link to a `.test.ts` file, or to a `.hunt.ts` file (a long search for bugs). It captures text and target.
 */
const linkToTestFile = /\[([^\]]+)\]\(([^)\s]+\.(?:test|hunt)\.ts)\)/g

export const testLinks = (markdown: string): ReadonlyArray<TestLink> => {
  const links = Array.from(markdown.matchAll(linkToTestFile), ([, words = "", target = ""]) => ({
    words,
    target
  }))
  // We take a text without a space, such as "crash.test.ts", for the name of the file and not for a title.
  return links.filter(({ words }) => words.includes(" "))
}
