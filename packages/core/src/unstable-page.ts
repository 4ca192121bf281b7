/**
 * The part of `unstable` that a web page needs. A development server removes no unused code, so importing `unstable` there would send
 * the whole node to the browser.
 *
 * **Not for applications or adapters.** Anything here may change in any release, also a patch release.
 *
 * @since 0.1.0
 */
export * as OptionSchema from "./internal/util/OptionSchema.ts"
