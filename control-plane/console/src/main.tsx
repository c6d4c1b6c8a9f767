import { render } from "preact";

render(<h1>Voxmesh</h1>, document.body);
