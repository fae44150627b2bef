using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

/// <summary>A user-defined type, routine or sequence that a text names at <paramref name="Position"/>, or a relation that it names in a
/// string, as in <c>nextval('s')</c>. Definitions that keep the text depend on it.</summary>
internal sealed record UsedObject(uint Oid, string Schema, string Name, int Position)
{
    /// <summary>Set if the text has no name there, but a string that was read as a value of this type.</summary>
    public SqlType? LiteralType { get; init; }

    /// <summary>Set if that type holds dates or times: what the string meant in this session, at this moment.</summary>
    public SqlValue? Time { get; init; }
}
