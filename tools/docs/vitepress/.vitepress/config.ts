/**
 * VitePress's configuration for the documentation site. `site/build.ts` writes the folder `pages`, and then
 * runs VitePress on it.
 *
 * This file imports nothing from VitePress, not even `defineConfig`, because the workspace type-checks it
 * without having VitePress installed.
 */
import { slugify } from "../../../check/markdown/anchors.ts"
import { sidebar, summary } from "../../site/Pages.ts"

/**
 * The factor for the score of a search result, whose `id` is its path and anchor. It ranks guides above the
 * index (`/docs/#…`) and above the notes for contributors, which are in the folders `decisions` and `test`.
 * VitePress sends this function to the browser as source text, so it must not refer to anything outside it.
 */
const boostDocument = (id: string): number => (/\/(decisions|test)\/|\/docs\/#/.test(id) ? 0.3 : 1)

export default {
  title: "effect-raft",
  description: summary,
  base: process.env["DOCS_BASE"],
  srcDir: "pages",
  outDir: "../../../site",
  // `site/Links.ts` checks the links of the built site instead, including their anchors.
  ignoreDeadLinks: true,
  // An empty icon keeps the browser from requesting `/favicon.ico`, which does not exist.
  head: [["link", { rel: "icon", href: "data:," }]],
  markdown: { anchor: { slugify }, theme: { light: "github-light-default", dark: "github-dark-default" } },
  themeConfig: {
    nav: [
      { text: "Learn", link: "/docs/tutorials/see-raft-work" },
      { text: "Build", link: "/docs/tutorials/start-an-application" },
      { text: "Operate", link: "/docs/guides/operate/run-a-cluster" },
      { text: "Reference", link: "/docs/reference/settings" },
      // VitePress does not build these two, so its router would not find them. A link with a `target`
      // bypasses the router.
      { text: "API", link: "/api/", target: "_self" },
      { text: "Stories", link: "/learn/", target: "_self" }
    ],
    sidebar: sidebar(),
    // A page's outline shows its headings of levels 2 and 3.
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        miniSearch: {
          searchOptions: { combineWith: "AND", boostDocument }
        }
      }
    }
  }
}
