import type { Routes } from "../../platform/routes";
import { SearchPage } from "./page";

export const search: Routes = { pages: { "/search": SearchPage } };
