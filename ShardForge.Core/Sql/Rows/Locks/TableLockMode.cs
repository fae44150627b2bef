using System.Runtime.InteropServices;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>PostgreSQL's eight table lock modes, with its numbers, and one more. The numbers are sent between nodes.</summary>
internal enum TableLockMode : byte
{
    None = 0,
    AccessShare = 1,
    RowShare = 2,
    RowExclusive = 3,
    ShareUpdateExclusive = 4,
    Share = 5,
    ShareRowExclusive = 6,
    Exclusive = 7,
    AccessExclusive = 8,

    /// <summary>Replaces SHARE during an online index build. It conflicts with the same modes, except ROW EXCLUSIVE.</summary>
    IndexBuild = 9,
}

internal static class TableLockModes
{
    // For each mode, a bit mask of the conflicting modes, indexed by mode number. This is the conflict table of PostgreSQL's manual.
    private static ReadOnlySpan<int> Conflicts =>
    [
        0, 0b01_0000_0000, 0b01_1000_0000, 0b01_1110_0000, 0b11_1111_0000, 0b01_1101_1000, 0b11_1111_1000, 0b11_1111_1100, 0b11_1111_1110,
        0b01_1101_0000,
    ];

    /// <summary>Weak modes do not conflict with each other, so a session takes them in the memory of its own node.</summary>
    public static bool IsWeak(this TableLockMode mode) => mode <= TableLockMode.RowExclusive;

    public static bool KeepsWritersOut(this TableLockMode mode) => mode.ConflictsWith(TableLockMode.RowExclusive);

    public static int Bit(this TableLockMode mode) => 1 << (int)mode;

    public static bool ConflictsWith(this TableLockMode mode, TableLockMode other) => mode.ConflictsWithAny(other.Bit());

    public static bool ConflictsWithAny(this TableLockMode mode, int bits) => (Conflicts[(int)mode] & bits) != 0;

    /// <summary>Parses a mode as written in LOCK TABLE, such as <c>share row exclusive</c>.</summary>
    public static TableLockMode Parse(string words) =>
        Enum.Parse<TableLockMode>(words.Replace(" ", "", StringComparison.Ordinal), ignoreCase: true);
}

/// <summary>The kind of object that a table lock protects. The numbers are sent between nodes.</summary>
internal enum LockTargetKind : byte
{
    /// <summary>A table, view or sequence, by its id.</summary>
    Relation = 0,

    /// <summary>The catalog rows of a table, for DDL whose lock on the table does not keep other DDL out.</summary>
    Definition = 1,

    /// <summary>A name that is about to be created in a schema, identified by its hash.</summary>
    Name = 2,

    /// <summary>The whole catalog. DDL locks it in shared mode, or exclusively to rename a role or alter the database.</summary>
    /// <remarks>With an id other than 0, it is the part of the database with that OID.</remarks>
    Catalog = 3,

    /// <summary>A schema, by its oid.</summary>
    Schema = 4,

    /// <summary>A user-defined type, by its oid.</summary>
    Type = 5,

    /// <summary>A function, procedure or extension, by its oid.</summary>
    Routine = 6,

    /// <summary>The privileges on a relation, by its oid.</summary>
    Privileges = 7,

    /// <summary>A role, by its oid.</summary>
    Role = 8,

    /// <summary>A database, by the hash of its name.</summary>
    Database = 9,
}

[StructLayout(LayoutKind.Auto)]
internal readonly record struct TableLock(long Id, TableLockMode Mode, LockTargetKind Kind = LockTargetKind.Relation)
{
    /// <summary>The database of the target. Plans and DDL leave it out, and <see cref="SessionTableLocks"/> fills it in.</summary>
    public DatabaseId Database { get; init; }

    public bool HasTargetOf(TableLock other) => Id == other.Id && Kind == other.Kind && Database == other.Database;

    public bool ConflictsWith(TableLock other) => HasTargetOf(other) && Mode.ConflictsWith(other.Mode);
}
