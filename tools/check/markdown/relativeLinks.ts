/** Finds the relative links of a Markdown text, so that a check can see whether they lead anywhere. */

/** The end of a link or an image, `](target)`. It captures the target. */
const linkTarget = /\]\(([^)\s]+)\)/g
const anchor = /#.*$/
const urlScheme = /^[a-z]+:/i

const codeBlock = /^```[\s\S]*?^```/gm
const inlineCode = /`[^`\n]*`/g

/**
 * Returns the paths to which the links and images of `markdown` lead, decoded and without their anchors. It
 * leaves out URLs, links to an anchor on the same page, and anything inside code.
 */
export const relativeLinks = (markdown: string): ReadonlyArray<string> => {
  const prose = markdown.replaceAll(codeBlock, "").replaceAll(inlineCode, "")
  const targets = Array.from(prose.matchAll(linkTarget), ([, target]) => target ?? "")
  return targets
    .map((target) => decodeURI(target.replace(anchor, "")))
    .filter((target) => target !== "" && !urlScheme.test(target))
}
