// Decides which numeric columns are worth charting. Ids and keys are numbers too, but their size means nothing.

const ID_NAME = /(^|_)(id|key|uuid|no|nr|number|code|zip|offset|partition|seq|year|month|day|hour|ts|timestamp)$/;
const COUNT_NAME = /^(n|num|count|distinct|unique)_|_per_/; // such as count_id, or orders_per_day
const AGGREGATE_NAME = /(^|_)(n|count|sum|total|avg|average|mean|median|min|max)(_|$)/;

/** "customerId" and "Customer ID" become "customer_id". */
const snakeCase = (name) => name.replace(/([a-z])([A-Z])/g, "$1_$2").replace(/\W+/g, "_").toLowerCase();

/** The measures among the numeric columns, best first. `roles` maps a column to "key" or "aggregate", where that is known. */
export function measuresAmong(numbers, roles) {
  const isId = (name) => ID_NAME.test(snakeCase(name)) && !COUNT_NAME.test(snakeCase(name));
  const rank = (name) => (roles.get(name) === "aggregate" ? 0 : AGGREGATE_NAME.test(snakeCase(name)) ? 1 : 2);
  // Among equals the last column wins, because steps append what they compute.
  return numbers.filter((name) => roles.get(name) !== "key" && !isId(name)).toReversed().toSorted((a, b) => rank(a) - rank(b));
}
