import { Effect } from "effect"
import { assert, it } from "@effect/vitest"
import { Blog } from "./Blog.ts"

it.effect("a new user has a first post, and a name cannot be registered twice", () =>
  Effect.gen(function* () {
    const blog = yield* Blog
    yield* blog.Register({ name: "ann", greeting: "hello" })
    const error = yield* Effect.flip(blog.Register({ name: "ann", greeting: "again" }))
    assert.strictEqual(error._tag, "ConstraintViolated")
    assert.deepStrictEqual(yield* blog.TitlesOf({ name: "ann" }), ["hello"])
  }).pipe(Effect.provide(Blog.layerMemory))
)
