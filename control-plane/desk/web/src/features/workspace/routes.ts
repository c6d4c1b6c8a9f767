import type { Routes } from "../../platform/routes";
import { CallPage } from "./page";

export const workspace: Routes = {
  pages: { "/calls/ID": CallPage },
};
