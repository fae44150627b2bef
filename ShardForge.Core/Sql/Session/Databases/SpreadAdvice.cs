using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Judges from its tables whether a database that fills its leader would be faster on the whole cluster.</summary>
internal static class SpreadAdvice
{
    /// <summary>Whether most tables are placed by a part of their key, so that a tenant's rows share a slot.</summary>
    public static bool IsPlaced(CatalogImage catalog) => IsTrueOfMost(catalog.Tables, IsPlaced);

    /// <summary>Returns the recommendation to spread a database, or null if its transactions would only cross more shards.</summary>
    /// <remarks>
    /// A row goes beside its parent if its key is placed or is a number that the database draws, which a <c>uuid</c> is not. Without
    /// foreign keys nothing tells which rows belong together, so only tables that are read by their keys alone gain.
    /// </remarks>
    public static string? For(CatalogImage catalog, string name, string leader)
    {
        Table[] children = [.. catalog.Tables.Where(static table => table.ForeignKeys.Count > 0)];
        bool gains = children.Length > 0 ? IsTrueOfMost(children, static table => IsPlaced(table) || IsNumbered(table))
            : IsTrueOfMost(catalog.Tables, static table => table.Indexes.Count == 1 && KeyOf(table) is [{ IsHidden: false }]);
        return !gains ? null
            : $"Database {name} fills the CPUs of its leader, node {leader}, while other nodes idle. To let it use the whole cluster, run "
                + $"`alter database {Identifiers.Quote(name)} colocation by_parent`. That rewrites its tables online, and needs disk space "
                + "for a second copy. Identity and serial keys of related tables then no longer rise in the order of inserts.";
    }

    private static bool IsPlaced(Table table) => table.PrimaryKey.PlacedBy.Count > 0;

    private static bool IsNumbered(Table table) => KeyOf(table) is [{ SequenceId: not null }];

    private static Column[] KeyOf(Table table) =>
        [.. table.PrimaryKey.Columns.Select(part => table.Columns[table.IndexOfColumn(part.ColumnId)])];

    private static bool IsTrueOfMost(IEnumerable<Table> tables, Func<Table, bool> test)
    {
        bool[] answers = [.. tables.Where(static table => !table.IsSystemTable).Select(test)];
        return answers.Length > 0 && 2 * answers.Count(static answer => answer) >= answers.Length;
    }
}
