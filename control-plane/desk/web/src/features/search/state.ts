import { Store } from "ui";
import { onUserChange } from "../../platform/api";

/** It may be a name or a number, so it stays out of the address and the browser's history. */
export const searchText = new Store("");
onUserChange(() => searchText.set(""));

export const FIELD_ID = "search-field";
