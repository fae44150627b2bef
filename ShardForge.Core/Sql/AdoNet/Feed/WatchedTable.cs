using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>Finds the table that a feed watches in the catalog of any timestamp: by its name, or by its OID after a rename.</summary>
internal sealed class WatchedTable(SqlSession session, string name, Timestamp openedAt)
{
    private uint _oid;
    private bool _existedAtOpen;

    public StoreClient Client => session.Engine.Client;

    public Timestamp OpenedAt => openedAt;

    public static async Task<WatchedTable> OpenAsync(ShardForgeDataSource source, string name, CancellationToken cancellationToken)
    {
        Timestamp now = await source.Engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);

        // Only the session's settings are needed later. An open session would keep DROP DATABASE waiting.
        using SqlSession session = await source.OpenSessionAsync(cancellationToken).ConfigureAwait(false);
        WatchedTable table = new(session, name, now);
        table._existedAtOpen = await table.FindAsync(now, cancellationToken).ConfigureAwait(false) is not null;
        return table;
    }

    /// <summary>Returns the tables that held the rows at a timestamp. There are none before the table was created.</summary>
    public async Task<WatchedPart[]> GetPartsAsync(Timestamp at, CancellationToken cancellationToken) =>
        await FindAsync(at, cancellationToken).ConfigureAwait(false) ?? (_existedAtOpen && at < openedAt ? []
            : throw new ShardForgeSqlException(new SqlException(SqlState.UndefinedTable, $"table \"{name}\" does not exist")));

    private async Task<WatchedPart[]?> FindAsync(Timestamp at, CancellationToken cancellationToken)
    {
        CatalogImage cluster = await ReadCatalogAsync(at, cancellationToken).ConfigureAwait(false);
        if (cluster.Databases.Find(session.Engine.Database) is null)
            return null;
        CatalogImage catalog = session.Engine.Catalogs.Of(cluster, session.Engine.Database);
        EvaluationContext context = session.CreateContext(catalog);
        RelationEntry? relation = (Identifiers.Split(name) is { Length: <= 2 } parts ? catalog.Objects.FindRelation(parts, context) : null)
            ?? catalog.Objects.FindRelation([name], context)
            ?? (catalog.Objects.TryGetRelation(_oid, out RelationEntry? renamed) ? renamed : null);
        if (relation is not { Kind: 'r' or 'p' or 'm', Table: { IsSystemTable: false } table })
            return null;
        _oid = relation.Oid;
        return [.. catalog.FamilyOf(table).Where(static each => !each.IsPartitioned).Select(each => new WatchedPart(each, context))];
    }

    private async Task<CatalogImage> ReadCatalogAsync(Timestamp at, CancellationToken cancellationToken)
    {
        ClientTransaction past =
            await Client.BeginTransactionAsync(SqlSession.Reading with { AtTimestamp = at }, cancellationToken).ConfigureAwait(false);
        try
        {
            return await session.Engine.Catalogs.Versions.ReadAsync(new TransactionStore(past, Client), cancellationToken)
                .ConfigureAwait(false);
        }
        finally
        {
            past.Rollback();
        }
    }
}

/// <summary>A watched table, or one of its partitions or children, in one version of the catalog.</summary>
internal sealed class WatchedPart(Table table, EvaluationContext context)
{
    public Table Table => table;

    public EvaluationContext Context => context;

    public PlacedRange Rows { get; } = RowSnapshot.RowsOf(table);

    public IReadOnlyList<string> ColumnNames { get; } =
        [.. table.Columns.Where(static column => column is { IsHidden: false, IsVirtual: false }).Select(static column => column.Name)];

    public bool HasStorageOf(WatchedPart other) => table.StorageId == other.Table.StorageId;

    /// <summary>Decodes a row, with the large values that it has in a snapshot.</summary>
    /// <remarks>The versions of a row share the values in <paramref name="known"/>, so that an unchanged one is read once.</remarks>
    public async ValueTask<TableRow> DecodeAsync(byte[] key, byte[] value, RowSnapshot snapshot,
        Dictionary<(LargeValue, SqlType), SqlValue> known, CancellationToken cancellationToken)
    {
        SqlValue[] row = table.Storage.Read(key, value);
        for (int i = 0; i < row.Length; i++)
        {
            if (row[i].Reference is not UnreadValue(var pointer, var type, _))
                continue;
            row[i] = known[(pointer, type)] = known.TryGetValue((pointer, type), out SqlValue read) ? read
                : (await new LargeValueReader(snapshot, cancellationToken).LoadAsync([row[i]]).ConfigureAwait(false))[0];
        }

        return new(this, row);
    }

    /// <summary>Finds a column as a data reader does: by its exact name, or else without regard to case.</summary>
    public int OrdinalOf(string column) => table.FindColumn(ColumnNames.Contains(column) ? column
        : ColumnNames.FirstOrDefault(each => each.Equals(column, StringComparison.OrdinalIgnoreCase))
        ?? throw new KeyNotFoundException($"The row has no column {column}. Its columns are {string.Join(", ", ColumnNames)}."));
}
