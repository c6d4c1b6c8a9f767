import type { Routes } from "../../platform/routes";
import { ContactPage } from "./contact";

export const customer: Routes = {
  pages: { "/contacts/ID": ContactPage },
};
