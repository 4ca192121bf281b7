/** The check of the API reports each kind of breaking change, and passes harmless ones. */
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import { afterAll, beforeAll, expect, it } from "vitest"
import * as Declarations from "./Declarations.ts"

/** The methods of a machine whose new version adds `c`, and inherits these. */
const inheriting = (methods: string) =>
  `type M<T> = { [K in keyof T]: (o: T[K]) => void }; export const m: «M<{ a: {} }> & M<{ b: 1 }>|M<{ c: 1 }> & M<{}> & Omit<M<${methods}>, "c">»`

/** A module in which `«before|after»` marks the change, and the end of its report. */
const cases: ReadonlyArray<readonly [string, string?]> = [
  ["export interface «A|B» {}", ".A was removed"],
  ["declare class A {}; export «|type» { A }", ".A was removed"],
  ["interface S { «get|read»(): void }; export const f: () => Promise<S>", ".f().get was removed"],
  ["export const f: (o: { «a?: 1;|» b: 1 }) => void", ".f(o).a was removed"],
  ["export const f: (o: { a«?|»: 1 }) => void", ".f(o).a is now required"],
  ["export const f: () => { a«|?»: 1 }", ".f().a is now optional"],
  ["export const f: (o: { a: 1«|; b: 1» }) => void", ".f(o).b is new and required"],
  ["export const f: (o«?|»: 1) => void", ".f(o) is now required"],
  ["export const f: («o: 1|») => void", ".f(o) was removed"],
  ["export const f: () => «string|number»", ".f() has changed from string to number"],
  ["export const f: () => «Array|Set»<1>", ".f() has changed from T[] to Set<T>"],
  ["export const f: <T extends «unknown|string»>() => void", ".f<> has changed from unknown to string"],
  ["export function f(): 1; «export function f(a: 1): 2|»", ".f has lost a signature"],
  ["export type A = { _tag: 'a' } | { _tag: 'b' }«| | { _tag: 'c' }»", '.A can now also be "c"'],
  ["export type A<T> = { [K in keyof T]: T[K] extends 1 ? { «a|b»: 1 } : never }", ".A.a was removed"],
  ["export const f: (o: { a?: 1 | «undefined|never» }) => void", ".f(o).a can no longer be undefined"],
  ["type M<O> = (o: O) => 1; interface Options { «|b: 1» }; export const f: M<Options>", ".f.b is new"],
  ["export const f: <«const|» T>(a: T) => T", "is no longer const"],
  ["export const f: («|...»a: string[]) => void", ".f(a) is now a rest parameter"],
  ["export interface A<T«|, U»> { a: T«|; b: U» }", ".A<U> is new and required"],
  ["export type A<«|U = 1,» T = 1> = { a: T }", ".A<T> was moved or removed"],
  ["type M<T> = { [K in keyof T]: «1|2» }; export type A<T> = M<T> & Record<'a', 1>", "from 1 to 2"],
  [
    "type M<D, T> = { [K in keyof T]: «1|2» }; export type A<T> = M<{}, T> & Record<'a', () => 1>",
    "from 1 to 2"
  ],
  [
    "type M<T> = { [K in keyof T]: 1 }; interface Options { a: 1«|; c: 1» }; export type A = M<Options> & M<{ b: 1 }>",
    ".c is new and required"
  ],
  ["export const a: Set<«1|2»>", ".a has a type argument that has changed from 1 to 2"],
  [inheriting("{ a: {}; renamed: 1 }"), ".m.b was removed"],
  [inheriting("{ a: {}; b: 2 }"), ".m.b(o) has changed from 1 to 2"],
  [inheriting("{ a: { more: 1 }; b: 1 }"), ".m.a(o).more is new and required"],
  [inheriting("{ a: {}; b: 1 }")],
  ["export type A<«T, U|X, Y»> = { a: «T|Y» }", ".A.a has changed from T to Y"],
  ["export type A<«T extends 1|U extends 2»> = { a: «T|U» }", ".A.a has changed from 1 to 2"],
  ["export type A<«T|Item»> = { a: «T|Item» }"],
  ["export const f: <«T|Item»>(a: «T|Item») => void"],
  ["export interface A<T«|, U = 1»> { a: T }"],
  ["export const f: (o: { a?: 1 | «never|undefined» }) => void"],
  ["export const f: (o: { a: 1«|; b?: 1» }«|, more?: 1») => void"],
  ["export const f: () => { a: 1«|; b: 1» }"],
  ["export const f: (handler: (meta: { a: 1«|; log(): void» }«|, more: 1») => void) => void"],
  ["export class A { private «a|b»; c: 1 }«|; export const more: 1»"],
  ["export interface A {\n/** @internal */\n«a|b»: 1 }"],
  ["interface «A|B» { a: 1 }; export const f: («a: A|b: B») => void"]
]

const directory = NodeFs.mkdtempSync(`${NodeOs.tmpdir()}/effect-raft-api-`)
let changes: ReadonlyArray<string> = []

beforeAll(() => {
  for (const [side, choice] of [
    ["before", "$1"],
    ["after", "$2"]
  ] as const) {
    const folder = `${Declarations.packagesOf(directory, side)}/test`
    NodeFs.mkdirSync(folder, { recursive: true })
    const exports = Object.fromEntries(cases.map((_, at) => [`./M${at}`, `./${at}.js`]))
    const removed = side === "before" ? { "./Removed": "./0.js", "./unstable": "./0.js" } : {}
    NodeFs.writeFileSync(`${folder}/package.json`, JSON.stringify({ exports: { ...exports, ...removed } }))
    for (const [at, [code]] of cases.entries())
      NodeFs.writeFileSync(`${folder}/${at}.d.ts`, `${code.replaceAll(/«(.*?)\|(.*?)»/g, choice)}\nexport {}`)
  }
  changes = Declarations.findChanges(directory)
})

afterAll(() => NodeFs.rmSync(directory, { recursive: true }))

for (const [at, [code, expected]] of cases.entries())
  it(`${expected === undefined ? "passes" : "reports"} ${code}`, () => {
    const found = changes.filter((line) => line.startsWith(`test/M${at}.`))
    expect(found).toHaveLength(expected === undefined ? 0 : 1)
    expect(found.join()).toContain(expected ?? "")
  })

it("reports a removed module, unless it is unstable", () => {
  expect(changes.filter((line) => !line.startsWith("test/M"))).toEqual(["test/Removed was removed"])
})
