// Views are functions that return a tree of h(). render() changes the document to match it, and does not touch unchanged
// elements, so focus, selected text and scroll positions survive two updates a second.

const SVG = "http://www.w3.org/2000/svg";

/** An element. `key` identifies it among its siblings. `ref` gets the new element once, and `paint` gets it after each update. */
export function h(tag, props, ...children) {
  const shown = children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false && child !== "");
  return { tag, props: props ?? {}, children: shown };
}

export function render(container, ...views) {
  reconcile(container, h("", null, views).children, false);
  for (const [call, element] of created.splice(0)) call(element);
}

const created = []; // the `ref` calls to make when the new elements are in the document

function create(view, svg) {
  if (typeof view !== "object") return document.createTextNode(String(view));
  const element = svg || view.tag === "svg" ? document.createElementNS(SVG, view.tag) : document.createElement(view.tag);
  element.view = { tag: view.tag, props: {}, children: [] };
  update(element, view);
  if (view.props.ref) created.push([view.props.ref, element]);
  return element;
}

function update(node, view) {
  if (typeof view !== "object") {
    if (node.data !== String(view)) node.data = String(view);
    return;
  }
  if (node.view === view) return; // a view that was kept, because its data is the same
  const before = node.view.props;
  for (const name in before) if (!(name in view.props)) set(node, name, undefined, before[name]);
  reconcile(node, view.children, node.namespaceURI === SVG);
  for (const name in view.props) if (view.props[name] !== before[name]) set(node, name, view.props[name], before[name]);
  node.view = view;
  view.props.paint?.(node);
}

function set(element, name, value, before) {
  if (name === "key" || name === "ref" || name === "paint") return;
  if (name.startsWith("on")) {
    element[name] = value ?? null;
  } else if (name === "style") {
    // Set each property separately, because the Content-Security-Policy forbids style attributes.
    for (const rule in before) if (!(rule in (value ?? {}))) element.style.removeProperty(rule);
    for (const rule in value) if (value[rule] !== before?.[rule]) element.style.setProperty(rule, value[rule]);
  } else if ((name === "value" && element.localName !== "option") || name === "checked") {
    if (element[name] !== value) element[name] = value ?? "";
  } else if (value === undefined || value === null || value === false) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? "" : value);
  }
}

function fits(node, view) {
  if (typeof view !== "object") return node.nodeType === Node.TEXT_NODE;
  return node.view?.tag === view.tag && node.view.props.key === view.props.key;
}

function reconcile(parent, views, svg) {
  const wanted = new Set(views.map((view) => view.props?.key));
  const keyed = new Map();
  for (const node of [...parent.childNodes]) {
    const key = node.view?.props.key;
    if (key === undefined) continue;
    if (wanted.has(key)) keyed.set(key, node);
    else node.remove(); // before the others are compared, so that they keep their places
  }
  let next = parent.firstChild;
  for (const view of views) {
    const key = view.props?.key;
    const node = key === undefined ? next : keyed.get(key);
    if (!node || !fits(node, view)) {
      parent.insertBefore(create(view, svg), next);
      continue;
    }
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
    update(node, view);
  }
  while (next) {
    const after = next.nextSibling;
    next.remove();
    next = after;
  }
}
