"""Extract a crate's public API from rustdoc's JSON output, as a map from item path to signature.

Both versions under comparison go through the same rustdoc, so signatures are compared without interpreting them.
"""

from typing import Any

from project import Json

# The other automatic traits (Freeze, Unpin, UnwindSafe, ...) are not part of the promise.
AUTO_TRAITS = {"Send", "Sync"}


class Api:
    def __init__(self, crate: Json) -> None:
        self._crate = crate
        self.signatures: dict[str, Any] = {}
        self._add("ringway", self._items([crate["root"]])[0])

    def _items(self, ids: list[int | None]) -> list[Json]:
        index = self._crate["index"]
        return [index[str(one)] for one in ids if str(one) in index]

    def _normalize(self, value: Any) -> Any:
        """Reduce each type to its own name, so that moving and re-exporting it is no change."""
        if isinstance(value, list):
            return [self._normalize(element) for element in value]
        if not isinstance(value, dict):
            return value
        if "path" in value and "id" in value:
            return [self._name(value), self._normalize(value["args"])]
        return {key: self._normalize(element) for key, element in value.items()}

    def _name(self, path: Json) -> str:
        known = self._crate["paths"].get(str(path["id"]))
        return (known["path"] if known else path["path"].split("::"))[-1]

    def _add_members(self, path: str, ids: list[int | None]) -> None:
        for item in self._items(ids):
            export = item["inner"].get("use")
            if export is None:
                self._add(f"{path}::{item['name']}", item)
            elif targets := self._items([export["id"]]):
                self._add(path if export["is_glob"] else f"{path}::{export['name']}", targets[0])
            else:
                self.signatures[f"use {path}::{export['name']}"] = None

    def _add_closed(self, path: str, item: Json, ids: list[int | None], has_private: bool) -> list[str] | None:
        """Add fields or variants. Return their names if a user can rely on the list being complete."""
        self._add_members(path, ids)
        if has_private or "non_exhaustive" in str(item["attrs"]):
            return None
        return sorted(member["name"] for member in self._items(ids))

    def _add_fields(self, path: str, item: Json, shape: Json | str) -> list[str] | None:
        if isinstance(shape, str):
            return []
        (fields,) = shape.values()
        if isinstance(fields, list):
            return self._add_closed(path, item, fields, None in fields)
        return self._add_closed(path, item, fields["fields"], fields["has_stripped_fields"])

    def _add_impls(self, path: str, ids: list[int | None]) -> None:
        for impl in (item["inner"]["impl"] for item in self._items(ids)):
            trait = impl["trait"]
            if trait is None:
                self._add_members(path, impl["items"])
            elif impl["blanket_impl"] or impl["is_negative"] or self._name(trait) == "StructuralPartialEq":
                continue
            elif not impl["is_synthetic"] or self._name(trait) in AUTO_TRAITS:
                self.signatures[f"impl {self._normalize(trait)} for {path}"] = None

    def _add(self, path: str, item: Json) -> None:
        ((kind, inner),) = item["inner"].items()
        signature: Any = None
        if kind in ("module", "trait"):
            self._add_members(path, inner["items"])
        if kind in ("struct", "enum"):
            self._add_impls(path, inner["impls"])

        if kind in ("struct", "variant"):
            signature = self._add_fields(path, item, inner["kind"])
        elif kind == "enum":
            signature = self._add_closed(path, item, inner["variants"], inner["has_stripped_variants"])
        elif kind == "trait":
            methods = [member for member in self._items(inner["items"]) if "function" in member["inner"]]
            signature = sorted(method["name"] for method in methods if not method["inner"]["function"]["has_body"])
        elif kind == "function":
            inputs = [parameter for _, parameter in inner["sig"]["inputs"]]
            header = [inner["header"]["is_unsafe"], inner["header"]["is_async"]]
            signature = [inputs, inner["sig"]["output"], inner["generics"], header]
        elif kind == "struct_field":
            signature = inner
        elif kind in ("constant", "static", "assoc_const", "type_alias"):
            signature = inner["type"]
        self.signatures[f"{kind} {path}"] = self._normalize(signature)

    def breaks(self, released: "Api") -> list[str]:
        """Describe each change since `released` that can stop a user's program from compiling."""
        findings = []
        for item, before in released.signatures.items():
            if item not in self.signatures:
                findings.append(f"removed: {item}")
            elif before is not None and before != self.signatures[item]:
                findings.append(f"changed: {item}\n    was {before}\n    now {self.signatures[item]}")
        return findings
