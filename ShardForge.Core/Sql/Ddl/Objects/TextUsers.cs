using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Narrows down which objects may depend on a relation or routine, so that DDL binds only their stored texts.</summary>
/// <remarks>Results are ids in ascending order. They may include objects that merely contain the same word.</remarks>
internal static class TextUsers
{
    public static IEnumerable<long> All(CatalogImage catalog) => catalog.Contents.Tables.Keys.Union(catalog.Contents.Views.Keys)
        .Concat(catalog.Contents.Sequences.Keys).Concat(catalog.Defined.All.Select(static each => each.Id)).Order();

    /// <summary>Returns the objects that refer to an object by its id or name.</summary>
    public static IEnumerable<long> Of(CatalogImage catalog, long id, string name) =>
        catalog.Links.Mentioning(name)?.Union(catalog.Links.UsersOf(id)).Order() ?? All(catalog);

    /// <summary>
    /// Also returns those that refer to it through views, routines, types, and tables that store row types or whose row type is stored,
    /// as <c>(f()).n</c> uses the table whose rows f returns.
    /// </summary>
    public static IReadOnlyCollection<long> Reaching(CatalogImage catalog, long id, string name)
    {
        SortedSet<long> found = [];
        for (Queue<(long Id, string Name)> open = new([(id, name)]); open.TryDequeue(out (long Id, string Name) next);)
        {
            foreach (long user in Of(catalog, next.Id, next.Name).Where(found.Add))
            {
                string? storing = catalog.Defined.Types.Rows.Count > 0 && catalog.FindTable(user) is { } table
                    && (catalog.Defined.Types.FindRow(StoredRowTypes.OidOf(user)) is not null
                        || table.Columns.Any(static column => StoredRowTypes.AreIn(column.DeclaredType))) ? table.Name : null;
                if ((storing ?? catalog.FindView(user)?.Name ?? catalog.Defined.Find(Oids.Of(user))?.Name) is { } through)
                    open.Enqueue((user, through));
            }
        }

        return found;
    }

    /// <summary>Returns the tables whose index expressions may use a user-defined routine or type.</summary>
    public static IEnumerable<Table> WithCallingIndexes(CatalogImage catalog) => catalog.Links.With(CatalogMark.BuiltInName)
        .SelectMany(id => Of(catalog, id, catalog.Defined.Routines[Oids.Of(id)].Name))
        .Union(catalog.Links.With(CatalogMark.QualifiedIndex)).Select(catalog.FindTable).OfType<Table>();
}
