import { expect, it } from "vitest"
import { normalize } from "../../src/internal/sql/Explain.ts"

it.each([
  ["GROUP BY 1, 2 ORDER BY 2 DESC LIMIT 5", "GROUP BY 1, 2 ORDER BY 2 DESC LIMIT ?"],
  ["ORDER BY 42 = age", "ORDER BY ? = age"],
  ["WHERE note = 'BY 1' ORDER BY 4711", "WHERE note = ? ORDER BY ?"]
])("the statistics keep the numbers of columns, but no values: %s", (text, shown) => {
  expect(normalize(text)).toBe(shown)
})
