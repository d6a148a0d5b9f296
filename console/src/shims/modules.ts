// Stands in for Node's util, os and path. rhea imports all three, and in a browser calls only this function.

export function inherits(child: { prototype: object }, parent: { prototype: object }): void {
  Object.setPrototypeOf(child.prototype, parent.prototype);
}
