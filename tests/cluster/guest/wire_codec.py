# SPDX-License-Identifier: GPL-2.0-only
"""The types with which messages.py declares the formats of the protocol.

A record is a tuple with named fields, which default to zero or to nothing: bytes(Fetch(addr=4096))
encodes one, and Fetch.decode(payload) decodes one. The encoder validates nothing, so that a test can
send invalid values:

* An integer wraps around. Flags and enums without fields are integers.
* Padding is an integer field, named "padding" or "before_FIELD".
* A list may have any length. An option is a list.
* Encoded bytes may stand in for any value but an integer.

Every type has a `size` (None if it varies), a `default`, `encode(value)`, and `take(data, at)`,
which returns a value and the offset behind it.
"""

import enum
import operator
import struct

MESSAGES = {}  # the class of each message, by its name


def cut(data, at, size):
    """Returns SIZE bytes at offset AT, and the offset behind them."""
    if at + size > len(data):
        raise ValueError("the data is too short")
    return data[at:at + size], at + size


def encode(kind, value):
    """Encodes a value of the type KIND, and fills a type of fixed size with zeros."""
    data = value if isinstance(value, bytes) else kind.encode(value)
    return data if kind.size is None else data[:kind.size].ljust(kind.size, b"\0")


class Integer:
    """A little-endian integer."""

    default = 0

    def __init__(self, size, signed=False):
        self.size, self.signed = size, signed

    def encode(self, value):
        return (value % (1 << 8 * self.size)).to_bytes(self.size, "little")

    def take(self, data, at):
        data, at = cut(data, at, self.size)
        return int.from_bytes(data, "little", signed=self.signed), at


U8, U16, U32, U64 = map(Integer, (1, 2, 4, 8))
I32, I64 = Integer(4, signed=True), Integer(8, signed=True)
STRUCT_CODES = {U8: "B", U16: "H", U32: "I", U64: "Q", I32: "i", I64: "q"}


class Octets:
    """SIZE bytes, or all up to the end of the message."""

    default, encode = b"", bytes

    def __init__(self, size=None):
        self.size = size

    def take(self, data, at):
        return cut(data, at, len(data) - at if self.size is None else self.size)


class Array:
    """COUNT elements, or all up to the end of the message."""

    default = ()

    def __init__(self, element, count=None):
        self.element, self.count = element, count
        self.size = None if count is None else count * element.size

    def encode(self, values):
        return b"".join(encode(self.element, value) for value in values)

    def take(self, data, at):
        values = []
        while at < len(data) if self.count is None else len(values) < self.count:
            value, at = self.element.take(data, at)
            values.append(value)
        return tuple(values), at


class Counted(Array):
    """A count, and that number of elements."""

    def encode(self, values):
        return U16.encode(len(values)) + super().encode(values)

    def take(self, data, at):
        count, at = U16.take(data, at)
        return Array(self.element, count).take(data, at)


class Layout(type):
    """The metaclass of records. It keeps the attributes of the type apart from the fields of its values."""

    @property
    def size(cls):
        return cls._size

    @property
    def default(cls):
        return bytes(cls())

    def encode(cls, value):
        return bytes(value if isinstance(value, cls) else cls(*value))

    def take(cls, data, at):
        values = []
        for kind in cls._types:
            value, at = kind.take(data, at)
            values.append(value)
        return cls(*values), at

    def decode(cls, data):
        """Decodes a record that occupies all of DATA."""
        value, at = cls.take(data, 0)
        if at != len(data):
            raise ValueError("the data is too long")
        return value


class Record(tuple):
    """The base of records. An emulated node needs seconds to make as many classes with namedtuple()."""

    def __new__(cls, /, *values, **named):
        fields = cls._defaults | dict(zip(cls._defaults, values, strict=False)) | named
        if max(len(fields), len(values)) > len(cls._defaults):
            raise TypeError(f"{cls.__name__} has only the fields {list(cls._defaults)}")
        return super().__new__(cls, fields.values())

    def __repr__(self):
        return f"{type(self).__name__}{dict(zip(self._defaults, self, strict=True))}"

    def _replace(self, /, **named):
        return type(self)(*self, **named)


def record(name, defaults=(), /, **fields):
    """Returns the class of a struct. DEFAULTS are those of its first fields."""
    types = list(fields.values())
    sizes = [kind.size for kind in types]
    # Emulated nodes encode tens of thousands of records, so let struct do it where it can.
    codes = "".join(STRUCT_CODES.get(kind) or "%ds" % (kind.size or 0) for kind in types)
    packer = None if None in sizes else struct.Struct("<" + codes)

    def to_bytes(self):
        try:
            if packer:
                return packer.pack(*self)
        except struct.error:
            pass
        return b"".join(map(encode, types, self))

    defaults = dict(zip(fields, [*defaults, *(it.default for it in types[len(defaults):])], strict=True))
    members = {field: property(operator.itemgetter(at)) for at, field in enumerate(fields)}
    members.update(_defaults=defaults, _types=types, _size=packer and packer.size, __bytes__=to_bytes)
    return Layout(name, (Record,), members)


def message(name, number, /, **fields):
    """Returns the class of a message, which has its kind in KIND."""
    MESSAGES[name] = record(name, **fields)
    MESSAGES[name].KIND = number
    return MESSAGES[name]


class Union:
    """An enum with fields. A value with an unknown number decodes to its bytes."""

    default, encode = b"", bytes

    def __init__(self, number, size):
        self.number, self.size, self.variants = number, size, {}

    def take(self, data, at):
        known = self.variants.get(self.number.take(data, at)[0])
        return known.take(data, at) if known else cut(data, at, self.size)


def variant(name, union, number, /, **fields):
    """Returns the class of a variant. Its first field is `number`, so give the others by name."""
    union.variants[number] = record(name, [number], number=union.number, **fields)
    return union.variants[number]


def numbers(name, /, **members):
    """Returns the class of an enum without fields."""
    return enum.IntEnum(name, members)


def bits(name, /, **members):
    """Returns the class of a set of flags."""
    return enum.IntFlag(name, members)
