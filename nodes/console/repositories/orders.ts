import type { CatalogOrder } from "../../../shared/api/catalog.ts";
import type { TagOrder } from "../../../shared/api/images.ts";

type Choice<Order> = { readonly order: Order; readonly label: string };

/** Sort orders; the first is the default. A click on a column's heading picks the first listed order for it. */
export type Orders<Order extends string = string> = readonly [Choice<Order>, ...Choice<Order>[]];

const BY_NAME = [
  { order: "name", label: "Name, A to Z" },
  { order: "-name", label: "Name, Z to A" },
] as const;
const BY_PULL = [
  { order: "-pulled", label: "Most recently pulled" },
  { order: "pulled", label: "Least recently pulled" },
] as const;

export const TAG_ORDERS: Orders<TagOrder> = [
  { order: "-pushed", label: "Newest first" },
  { order: "pushed", label: "Oldest first" },
  ...BY_NAME,
  ...BY_PULL,
];

export const REPOSITORY_ORDERS: Orders<CatalogOrder> = [
  ...BY_NAME,
  { order: "-size", label: "Largest first" },
  { order: "size", label: "Smallest first" },
  { order: "-pushed", label: "Most recently pushed" },
  { order: "pushed", label: "Least recently pushed" },
  ...BY_PULL,
];

export function parseOrder<Order extends string>(orders: Orders<Order>, text: string): Order {
  return (orders.find(({ order }) => order === text) ?? orders[0]).order;
}

export function nextOrder(orders: Orders, column: string, current: string): string | undefined {
  return orders.find(({ order }) => order.endsWith(column) && order !== current)?.order;
}

export function directionOf(order: string): "ascending" | "descending" {
  return order.startsWith("-") ? "descending" : "ascending";
}
