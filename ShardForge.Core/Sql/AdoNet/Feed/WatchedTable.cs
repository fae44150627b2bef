using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>Finds the table that a feed watches in the catalog of any timestamp.</summary>
/// <remarks>
/// It is the table that has the name, or else the table behind a view of that name that only selects columns, or else the table that was
/// found last, by its OID. So a feed follows a rename, and the view that keeps an older release working keeps its consumers working too.
/// </remarks>
internal sealed class WatchedTable(WatchedDatabase database, string name)
{
    private uint _oid;
    private bool _existedAtOpen;

    /// <summary>Whether <c>Orders</c> means <c>"Orders"</c> although there is a table <c>orders</c> too.</summary>
    public bool PrefersCapitals { get; init; }

    public WatchedDatabase Database => database;

    /// <summary>Opens a table by its name. <paramref name="followed"/> is the OID that an earlier feed has found for it, or 0.</summary>
    public static async Task<WatchedTable> OpenAsync(
        WatchedDatabase database, string name, uint followed, bool prefersCapitals, CancellationToken cancellationToken)
    {
        WatchedTable table = new(database, name) { _oid = followed, PrefersCapitals = prefersCapitals };
        WatchedVersion? present = table.Find(await database.ReadCatalogAsync(database.OpenedAt, cancellationToken).ConfigureAwait(false));
        (table._existedAtOpen, table._oid) = (present is not null, followed != 0 ? followed : present?.Oid ?? 0);
        return table;
    }

    /// <summary>Returns the table as it was at a timestamp. It has no parts before it was created.</summary>
    /// <exception cref="ShardForgeSqlException">42P01: there is no such table then, and none is known to come.</exception>
    public async Task<WatchedVersion> GetAsync(Timestamp at, CancellationToken cancellationToken)
    {
        CatalogImage? catalog = await database.ReadCatalogAsync(at, cancellationToken).ConfigureAwait(false);
        if (Find(catalog) is not { } version)
            return _existedAtOpen && at < database.OpenedAt ? new WatchedVersion(database, oid: 0, root: null, []) : throw Missing(catalog);
        _oid = version.Oid;
        return version;
    }

    private WatchedVersion? Find(CatalogImage? catalog)
    {
        if (catalog is null)
            return null;
        EvaluationContext context = database.CreateContext(catalog);
        RelationEntry? named = FindNamed(catalog, context);
        (string Shown, string Stored)[]? columns = named is { Kind: 'v', View: { } view } ? FindPlainColumns(view, catalog) : null;
        RelationEntry? relation = columns is not null ? catalog.Objects.GetRelation(named!.View!.Sources[0])
            : HasRows(named) ? named
            : catalog.Objects.TryGetRelation(_oid, out RelationEntry? renamed) ? renamed : null;
        if (!HasRows(relation))
            return null;
        WatchedPart[] parts = [.. catalog.FamilyOf(relation!.Table!).Where(static each => !each.IsPartitioned)
            .Select(each => new WatchedPart(each, context, columns))];
        return new WatchedVersion(database, relation.Oid, new WatchedPart(relation.Table!, context, columns), parts)
        {
            Catalog = catalog,
            IsHidden = named is not null && named != relation && columns is null,
            HasName = named == relation || columns is not null,
        };
    }

    // Capitals count although they have no quotes. A table with another spelling of the name does not take the feed over.
    private RelationEntry? FindNamed(CatalogImage catalog, EvaluationContext context)
    {
        string[][] spellings = (Identifiers.Split(name), Identifiers.Split(name, folds: false)) switch
        {
            ([var table], [var exact]) => [[table], [exact], [name]],
            ([var schema, var table], [var exactSchema, var exact]) =>
                [[schema, table], [name], [schema, exact], [exactSchema, table], [exactSchema, exact]],
            _ => [[name]],
        };
        RelationEntry[] found = [.. (PrefersCapitals ? Enumerable.Reverse(spellings) : spellings)
            .Select(parts => catalog.Objects.FindRelation(parts, context)).OfType<RelationEntry>()
            .Where(static each => HasRows(each) || each.Kind == 'v')];
        return Array.Find(found, IsFollowed) ?? found.FirstOrDefault();

        bool IsFollowed(RelationEntry each) =>
            each.Oid == _oid || (each.View is { Sources: [long source] } && catalog.FindTable(source) is not null
                && catalog.Objects.GetRelation(source).Oid == _oid);
    }

    private static bool HasRows(RelationEntry? relation) => relation is { Kind: 'r' or 'p' or 'm', Table.IsSystemTable: false };

    /// <returns>Each column of the view with that of its table, or null unless the view only selects columns of all its rows.</returns>
    private static (string Shown, string Stored)[]? FindPlainColumns(View view, CatalogImage catalog)
    {
        if (view.Sources is not [long source] || catalog.FindTable(source) is not { } table
            || view.Query is not { With: null, Limit: null, Offset: null, Body: SelectBody select }
            || select is not { IsDistinct: false, DistinctOn: [], Where: null, GroupBy: [], Having: null }
            || select.From is not [NamedTable { IsOnly: false, Sample: null, Alias: null or { Columns: [] } }])
        {
            return null;
        }

        List<ViewSource?> reads = [];
        foreach (SelectItem item in select.Items)
        {
            if (item.Value is AllColumns)
                reads.AddRange(view.Reads);
            else
                reads.Add(item.Value is ColumnReference column ? view.Reads.FirstOrDefault(read => read.Name == column.Name) : null);
        }

        Column[] stored = [.. reads.Select(read => table.Columns.FirstOrDefault(column => column.Id == read?.Column)).OfType<Column>()];
        return stored.Length == reads.Count && stored.Length == view.Columns.Count
            ? [.. view.Columns.Zip(stored, static (shown, column) => (shown.Name, column.Name))] : null;
    }

    private ShardForgeSqlException Missing(CatalogImage? catalog)
    {
        string written = Identifiers.Split(name, folds: false) is { } parts ? string.Join('.', parts) : name;
        written = written[..Math.Min(written.Length, 2 * Identifiers.BytesMax)];
        Table? nearest = catalog?.Tables.Where(static table => !table.IsSystemTable && !SchemaNames.IsTemporary(table.Schema))
            .MinBy(table => Math.Min(Spelling.Distance(table.Name, written), Spelling.Distance($"{table.Schema}.{table.Name}", written)));
        string advice = catalog is not null && FindNamed(catalog, database.CreateContext(catalog)) is not null
            ? ". A view can be watched only if it selects plain columns from all rows of one table."
            : nearest is null ? ""
            : $". Did you mean {(nearest.Schema == CatalogImage.PublicSchema ? "" : $"{Identifiers.Quote(nearest.Schema)}.")}"
                + $"{Identifiers.Quote(nearest.Name)}?";
        return new(new SqlException(SqlState.UndefinedTable, $"table \"{name}\" does not exist{advice}"));
    }
}
