export { useArticleSearch } from "./search";
