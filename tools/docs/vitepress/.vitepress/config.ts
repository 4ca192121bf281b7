/**
 * VitePress's settings. They import nothing from it, because the workspace checks this file without
 * installing it.
 */
import { sidebar, summary } from "../../site/Pages.ts"

/** GitHub's anchors, so that the same links work in the repository and on the site. */
const slugify = (heading: string): string =>
  heading
    .trim()
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
    .replaceAll(" ", "-")

export default {
  title: "effect-raft",
  description: summary,
  base: process.env["DOCS_BASE"],
  srcDir: "pages",
  outDir: "../../../site",
  // Links.ts checks the result, with anchors.
  ignoreDeadLinks: true,
  head: [["link", { rel: "icon", href: "data:," }]],
  markdown: { anchor: { slugify }, theme: { light: "github-light-default", dark: "github-dark-default" } },
  themeConfig: {
    // With a target, the router leaves a link to the browser: those pages are not VitePress's.
    nav: [
      { text: "Learn", link: "/docs/tutorials/see-raft-work" },
      { text: "Build", link: "/docs/tutorials/start-an-application" },
      { text: "Operate", link: "/docs/guides/operate/run-a-cluster" },
      { text: "Reference", link: "/docs/reference/settings" },
      { text: "API", link: "/api/", target: "_self" },
      { text: "Stories", link: "/learn/", target: "_self" }
    ],
    sidebar: sidebar(),
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        miniSearch: {
          searchOptions: {
            combineWith: "AND",
            // A guide comes before the index, and before the notes for contributors.
            boostDocument: (id: string) => (/\/(decisions|test)\/|\/docs\/#/.test(id) ? 0.3 : 1)
          }
        }
      }
    }
  }
}
