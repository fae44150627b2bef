using System.Collections.Immutable;

namespace ShardForge.Sql.Catalog;

/// <summary>
/// Identifies the object of a COMMENT. <paramref name="Class"/> is the <c>pg_catalog</c> relation that lists such objects.
/// </summary>
/// <remarks>
/// <paramref name="Column"/> is the column id for a table, the column number for another relation, or 0 for the whole object.
/// </remarks>
internal sealed record CommentKey(string Class, uint Oid, int Column = 0)
{
    /// <summary>No comments, in the order in which those of one object are listed.</summary>
    public static ImmutableSortedDictionary<CommentKey, string> None { get; } = ImmutableSortedDictionary.Create<CommentKey, string>(
        Comparer<CommentKey>.Create(static (left, right) =>
            string.CompareOrdinal(left.Class, right.Class) is not 0 and int order ? order : left.Column.CompareTo(right.Column)));

    /// <returns>The column number, 0 for a whole object, or null if the index, column or constraint was dropped.</returns>
    public int? NumberIn(CatalogImage catalog) => Class switch
    {
        "pg_class" => !catalog.Objects.TryGetRelation(Oid, out RelationEntry? relation) ? null
            : Column == 0 ? 0 : relation.Columns.FirstOrDefault(column => column.Id == Column)?.Number,
        "pg_constraint" when !catalog.Links.WithPart(Oid).Any() => null,
        _ => 0,
    };
}
