using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>Describes the row types that columns, fields and domains store, so that <see cref="UserTypes"/> can build them.</summary>
/// <remarks>
/// The catalog has no rows for these definitions. They are derived from their relations, under the OIDs of the row types. A value is stored
/// by position like any composite value, so a relation can gain columns, but cannot lose one while a table stores its rows.
/// </remarks>
internal static class StoredRowTypes
{
    public static uint OidOf(long relation) => Oids.Of(relation) | CatalogTypes.RowBit;

    public static bool IsRowType(uint oid) => (oid & CatalogTypes.RowBit) != 0;

    public static bool AreIn(SqlType type) => IsRowType(type.Oid) || (type.IsUserDefined && type.Contains(part => IsRowType(part.Oid)));

    public static UserType Describe(long id, string schema, string name, IEnumerable<TypePart> parts) =>
        new(id, schema, name, UserTypeKind.Composite) { Parts = [.. parts] };

    public static UserType Describe(Table table) => Describe(table.Id, table.Schema, table.Name, table.Columns
        .Where(static column => !column.IsHidden)
        .Select(static column => new TypePart(column.Name, column.DeclaredType.Oid, column.Modifier, column.DeclaredType.OwnCollation)));

    public static UserType Describe(View view) => Describe(view.Id, view.Schema, view.Name,
        view.Columns.Select(static column => new TypePart(column.Name, column.TypeOid, column.Modifier, column.Collation)));

    /// <summary>Adds the row types to <paramref name="changes"/> that they or the <paramref name="used"/> types need.</summary>
    /// <returns>The OIDs of all such row types, also of those that are known already.</returns>
    public static HashSet<uint> Complete(
        UserTypes known, Dictionary<uint, UserType?> changes, IEnumerable<uint> used, Func<long, UserType> describe)
    {
        HashSet<uint> needed = [];
        Stack<uint> open = new(changes.Values.SelectMany(PartsOf).Concat(used).Where(IsRowType));
        while (open.TryPop(out uint next))
        {
            uint oid = next & ~UserTypes.ArrayBit;
            if (!needed.Add(oid) || changes.ContainsKey(oid) || known.FindRow(oid) is not null)
                continue;
            changes[oid] = describe(Oids.IdOf(CatalogTypes.SourceOf(oid)));
            foreach (uint part in PartsOf(changes[oid]).Where(IsRowType))
                open.Push(part);
        }

        return needed;

        static IEnumerable<uint> PartsOf(UserType? type) => type?.Parts.Select(static part => part.Type) ?? [];
    }
}
