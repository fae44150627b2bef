using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Planning;

/// <summary>Scans a system relation, whose rows are normally built from the in-memory catalog without reading a shard.</summary>
/// <remarks>
/// Only rows whose <paramref name="keyColumn"/> equals <paramref name="key"/>, or an element of that array, are returned. If the column is
/// -1, all rows are.
/// </remarks>
internal sealed class SystemScanNode(
    SystemRelation relation, ScopeTable names, int keyColumn, BoundExpression? key, IReadOnlyList<BoundExpression> filter)
    : PlanNode, ICatalogScan
{
    private bool? _usesSizes, _usesStatistics, _isLookupByOid;

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => OutputsOf(names);

    public override IEnumerable<BoundExpression?> Reads => [key, .. filter];

    public bool DependsOnlyOnCatalog =>
        relation is { Schema: SystemRelation.PgCatalog, IsView: false, Rows: { IsCached: true, Load: null } }
        && !relation.Columns.Where((column, i) => names.Columns[i].UsedSlot >= 0 && relation.Rows.DependsOnSession(column.Name)).Any();

    private (int Column, int Slot)[] Used =>
        field ??= [.. names.Columns.Select(static (column, i) => (i, column.FilledSlot)).Where(static each => each.FilledSlot >= 0)];

    private bool UsesStatistics => _usesStatistics ??= Uses("reltuples", "relpages", "last_analyze");

    private bool IsLookupByOid => _isLookupByOid ??= key is { Type.IsArray: false } && relation.Columns[keyColumn].Name == "oid"
        && relation is { IsView: false, Rows: { IsCached: true, Load: null } } && !UsesStatistics;

    private string Method => key is null ? "Seq Scan" : "Index Scan";

    public override string Describe() => $"{Method} on {relation.Name}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => [("Node Type", Method), ("Relation Name", relation.Name)];

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        StatementRun source = AtSnapshot(run);
        ServerView server = source.Context.Server!;
        if (relation.Rows.Load is { } load)
            await load(server, source).ConfigureAwait(false);

        // These columns are expensive, so their data is loaded only for a query that uses them.
        if (_usesSizes ??= Uses("n_live_tup", "n_dead_tup"))
            await ActivityRelations.LoadSizesAsync(server, source).ConfigureAwait(false);
        SystemTable table = server.GetTable(relation);
        IReadOnlyList<object> entries = key?.Evaluate(seed, run) is not { } value ? table.GetRows(server)
            : key.Type.IsArray && !value.IsNull ? [.. table.FindAny(keyColumn, value.Array.Elements, source.Context)]
            : [.. table.Find(keyColumn, value, source.Context)];
        if (UsesStatistics)
        {
            IEnumerable<Table> tables = entries.Select(static each => (each as RelationEntry)?.Table).OfType<Table>();
            await StatisticsRelations.LoadAsync(server, source, tables).ConfigureAwait(false);
        }

        SqlValue[]? row = null;
        List<SqlValue[]> rows = [];
        foreach (object entry in entries)
        {
            if (relation.Schema == SystemRelation.InformationSchema
                && !PrivilegeRelations.IsShown((entry as SystemRows.PartRow)?.Row ?? entry, run.Context))
                continue;
            Fill(row ??= Copy(seed), entry, source.Context);
            if (!FilterNode.Holds(filter, row, run))
                continue;
            rows.Add(row);
            row = null;
            if (rows.Count < BatchRowsMax)
                continue;
            run.Cancellation.ThrowIfCancellationRequested();
            yield return rows;
            rows = [];
        }

        if (rows.Count > 0)
            yield return rows;
    }

    // A driver makes some 2,000 such lookups to load the types of a database.
    public override bool TryAddRow(StatementRun run, SqlValue[] seed, List<SqlValue[]> rows)
    {
        if (!IsLookupByOid || run.Profile is not null)
            return false;
        EvaluationContext context = AtSnapshot(run).Context;
        if (context.Server!.GetTable(relation).Find(keyColumn, key!.Evaluate(seed, run), context).FirstOrDefault() is { } entry)
        {
            SqlValue[] row = Copy(seed);
            Fill(row, entry, context);
            if (FilterNode.Holds(filter, row, run))
                rows.Add(row);
        }

        return true;
    }

    public CatalogImage CatalogOf(StatementRun run) => AtSnapshot(run).Context.Server!.Catalog;

    private void Fill(SqlValue[] row, object entry, EvaluationContext context)
    {
        foreach ((int column, int slot) in Used)
            row[slot] = column < relation.Columns.Count ? relation.Rows.Get(entry, column, context) : Cell.Number(relation.Oid);
    }

    private bool Uses(params string[] columns) =>
        relation.Columns.Where((column, i) => names.Columns[i].UsedSlot >= 0 && columns.Contains(column.Name)).Any();

    /// <summary>
    /// Privileges are checked against the current catalog, but relations such as <c>pg_roles</c> are read at the snapshot, like any table.
    /// </summary>
    private StatementRun AtSnapshot(StatementRun run) =>
        run.Context.Server is { } server && relation.Rows.IsCached
        && (server.Catalog.Snapshot ?? (run.Store as StoreView)?.Owner.SnapshotCatalog.Outdated) is { } snapshot
            ? run.With(run.Context with { Host = server.With(snapshot) }) : run;
}
