/**
 * Rewrites the relative links of a Markdown text that is copied to another location, where they would break.
 * The builds of the packages and of the documentation site use it.
 */
import { rewriteProse } from "./codeBlocks.ts"

const inlineCode = /`[^`\n]*`/
/** A link or an image, `[text](target#anchor)`. It captures these three parts; the anchor is optional. */
const link = /!?\[([^\]]*)\]\(([^)\s#]+)(#[^)\s]*)?\)/

/** Inline code is matched too, so that the search skips over anything in it that looks like a link. */
const codeOrLink = new RegExp(`${inlineCode.source}|${link.source}`, "g")

const urlScheme = /^[a-z]+:/i

/**
 * Replaces the target of each relative link with the result of `toNewTarget`, and keeps the link's anchor. If
 * the result is `undefined`, the copy has nothing to link to, and only the text of the link remains. URLs,
 * links within the page and code stay as they are.
 */
export const relink = (markdown: string, toNewTarget: (target: string) => string | undefined): string =>
  rewriteProse(markdown, (prose) =>
    prose.replaceAll(
      codeOrLink,
      (match: string, text: string | undefined, target: string | undefined, anchor = "") => {
        const isCode = text === undefined || target === undefined
        if (isCode || urlScheme.test(target)) return match

        const newTarget = toNewTarget(decodeURI(target))
        if (newTarget === undefined) return text
        // The replacement is a function, because `replace` would interpret a `$` in a string.
        return match.replace(`(${target}${anchor})`, () => `(${newTarget}${anchor})`)
      }
    )
  )
