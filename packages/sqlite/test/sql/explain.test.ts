/**
 * Tests how `normalize` treats the numbers after GROUP BY and ORDER BY. It replaces each value in a statement
 * with `?`, so that no data reaches the statistics or the logs. But a number that stands for a column, as in
 * `ORDER BY 2`, is not a value, and must stay.
 */
import { expect, it } from "vitest"
import { normalize } from "../../src/internal/sql/Explain.ts"

it.each([
  ["GROUP BY 1, 2 ORDER BY 2 DESC LIMIT 5", "GROUP BY 1, 2 ORDER BY 2 DESC LIMIT ?"],
  // This number is only a part of the term, so it is a value.
  ["ORDER BY 42 = age", "ORDER BY ? = age"],
  // The first BY is inside a string, and a number with more than two digits does not count as a column.
  ["WHERE note = 'BY 1' ORDER BY 4711", "WHERE note = ? ORDER BY ?"]
])("normalize replaces values with ?, but keeps the numbers of columns: %s", (text, expected) => {
  expect(normalize(text)).toBe(expected)
})
