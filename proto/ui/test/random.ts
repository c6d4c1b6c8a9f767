// Seeds Math.random, which backoffs and polling use, so that every run of the tests is the same.
let state = 1;

Math.random = () => {
  state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
  return state / 2 ** 32;
};
