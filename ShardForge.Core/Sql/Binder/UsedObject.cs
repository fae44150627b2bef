using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>
/// A reference at <paramref name="Position"/> to a user-defined type, routine or sequence, or to a relation named in a string such as
/// <c>nextval('s')</c>. A stored definition depends on the objects that its text references.
/// </summary>
internal sealed record UsedObject(uint Oid, string Schema, string Name, int Position)
{
    /// <summary>The literal's type, if the reference is a string literal and not a name.</summary>
    public SqlType? LiteralType { get; init; }

    /// <summary>Whether this is an operator, a cast, or an extension's aggregate. A member of an extension has its OID.</summary>
    public bool IsOfExtension { get; init; }

    /// <summary>The value that a date or time literal had in the current session at this moment, or null for other references.</summary>
    public SqlValue? Time { get; init; }
}
