/**
 * The breaking changes of the API that we intend, under the release that they break. Copy each line as
 * `.ci/run api` prints it, and tell users in the changeset how to adapt. After a release, delete the lines
 * under the previous one.
 */
export const accepted: Readonly<Record<string, ReadonlyArray<string>>> = {}
