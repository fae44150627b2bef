using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Catalog.Security;

/// <summary>
/// Identifies the future objects that an ALTER DEFAULT PRIVILEGES entry applies to. <paramref name="Schema"/> is 0 for all schemas.
/// </summary>
internal sealed record DefaultAccessKey(uint Owner, uint Schema, ObjectKind Kind)
{
    private const string Letters = "rSfTn";

    private static readonly ObjectKind[] s_kinds =
        [ObjectKind.Table, ObjectKind.Sequence, ObjectKind.Function, ObjectKind.Type, ObjectKind.Schema];

    /// <summary>The kind as it is stored, and as <c>pg_default_acl</c> shows it.</summary>
    public char Letter => Letters[Array.IndexOf(s_kinds, Kind)];

    public static ObjectKind KindOf(char letter) => s_kinds[Letters.IndexOf(letter, StringComparison.Ordinal)];

    public static ObjectKind KindOf(ObjectKind kind) => kind switch
    {
        ObjectKind.View or ObjectKind.MaterializedView => ObjectKind.Table,
        ObjectKind.Procedure or ObjectKind.Routine => ObjectKind.Function,
        ObjectKind.Domain => ObjectKind.Type,
        _ => kind,
    };
}
