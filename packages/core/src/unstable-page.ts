/**
 * The part of `unstable` that a web page needs. A development server does no tree shaking, so importing
 * `unstable` there would send all the code of a Raft node to the browser.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export * as OptionSchema from "./internal/util/OptionSchema.ts"
