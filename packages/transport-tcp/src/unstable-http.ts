/**
 * The internals that our HTTP servers share, and that import Effect's HTTP modules. They are not part of
 * `unstable`, so that a process that serves no HTTP does not load those modules.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export * as ContentEncoding from "./internal/requests/ContentEncoding.ts"
export * as Utf8 from "./internal/requests/Utf8.ts"
