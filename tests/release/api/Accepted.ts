/**
 * The breaking changes of the public API that we intend. `declarations.api.test.ts` compares the API with
 * that of the last release, and fails unless the breaking changes that it finds are exactly those listed
 * here.
 *
 * The key is the release that the changes break, as the failing test names it. To accept a change, copy its
 * line as `.ci/run api` prints it, and give users an upgrade step (see docs/compatibility-rules.md). After a
 * release, delete the lines under the previous one.
 */
export const accepted: Readonly<Record<string, ReadonlyArray<string>>> = {
  "31f6adde3": []
}
