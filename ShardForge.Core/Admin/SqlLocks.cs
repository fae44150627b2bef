using System.Globalization;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Admin;

/// <summary>Turns the locks that the nodes report of their SQL sessions into the rows of <c>shardforge locks</c>.</summary>
internal sealed class SqlLocks
{
    // This exceeds the nodes' timeout for each other, so that one unresponsive node does not lose the whole wait-for graph.
    private static readonly TimeSpan s_readLimit = TimeSpan.FromSeconds(3);

    private readonly WaitForGraph? _graph;
    private readonly Dictionary<long, Table> _byStorage = [];
    private readonly Dictionary<(DatabaseId, long), string> _names = [];

    // A catalog is decoded only when a lock needs a name from it, because most of many databases have no locks.
    private readonly SortedDictionary<uint, Func<CatalogImage>> _unread;

    private SqlLocks(WaitForGraph? graph, CatalogReader catalogs, CatalogImage? cluster)
    {
        (_graph, _unread) = (graph, []);
        foreach (DatabaseEntry database in cluster?.Databases.All ?? [])
            _unread[database.Id.Number] = () => catalogs.Visit(cluster!, database.Id);
    }

    private void ReadNames(DatabaseId id)
    {
        if (!_unread.Remove(id.Number, out Func<CatalogImage>? read))
            return;
        CatalogImage catalog = read();
        string database = id.IsDefault ? "" : $"{catalog.Databases.Find(id)!.Name}.";
        foreach (Table table in catalog.Tables)
            (_byStorage[table.StorageId], _names[(id, table.Id)]) = (table, $"{database}{table.Schema}.{table.Name}");
        foreach (View view in catalog.Views)
            _names[(id, view.Id)] = $"{database}{view.Schema}.{view.Name}";
        foreach (Sequence sequence in catalog.Sequences)
            _names[(id, sequence.Id)] = $"{database}{sequence.Schema}.{sequence.Name}";
    }

    private string? FindName(TableLock table)
    {
        ReadNames(table.Database);
        return _names.GetValueOrDefault((table.Database, table.Id));
    }

    // The holder of a row lock usually has a lock on the table too, whose database has been read by now.
    private Table? FindTable(long storageId)
    {
        while (!_byStorage.ContainsKey(storageId) && _unread.Count > 0)
            ReadNames(new DatabaseId(_unread.Keys.First()));
        return _byStorage.GetValueOrDefault(storageId);
    }

    /// <summary>
    /// Reads the wait-for graph and the catalog, if possible. Both need shard leaders, but locks must also be listed while there are none.
    /// </summary>
    public static async Task<SqlLocks> ReadAsync(SqlEngine engine, CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_readLimit);
        Task<WaitForGraph?> graph = TryAsync(engine.Locks.CollectAsync(limit.Token));
        CatalogImage? catalog = await TryAsync(engine.Catalogs.ReadLatestAsync(engine.Client, limit.Token).AsTask()).ConfigureAwait(false);
        SqlLocks found = new(await graph.ConfigureAwait(false), engine.Catalogs, catalog);
        cancellationToken.ThrowIfCancellationRequested();
        return found;

        static async Task<T?> TryAsync<T>(Task<T> reading) where T : class
        {
            try
            {
                return await reading.ConfigureAwait(false);
            }
            catch (Exception error) when (error is ShardForgeException or SqlException or OperationCanceledException)
            {
                return null;
            }
        }
    }

    public IEnumerable<LockOverview> Describe(IReadOnlyList<SessionLockList> sessions, Func<byte[], int> shardOf)
    {
        ILookup<int, AdvisoryLockEntry> advisory = (_graph?.Advisory ?? []).ToLookup(static entry => entry.ProcessId);
        AdvisoryLockEntry[] wantedAdvisory = [.. (_graph?.Advisory ?? []).Where(static entry => !entry.IsGranted)];
        SessionLockList[] waiters = [.. sessions.Where(static session => session.WantedRow is not null || session.WantedTable is not null)];
        foreach (SessionLockList session in sessions)
        {
            SessionLockList[] others = Array.FindAll(waiters, other => other.ProcessId != session.ProcessId);
            LockOverview held = new()
            {
                Key = [],
                Transaction = session.Transaction,
                Since = session.Since,
                ProcessId = session.ProcessId,
                Node = session.Node,
            };
            LockOverview wanted = held with { IsWaiting = true, WaitsFor = _graph?.BlockersOf(session.ProcessId) ?? [] };
            foreach (TableLock table in session.Tables)
                ReadNames(table.Database);
            if (session.WantedTable is { } wantedTable)
                yield return Describe(wanted, wantedTable);
            if (session.WantedRow is { } wantedRow)
                yield return Describe(wanted, wantedRow, shardOf);
            foreach (AdvisoryLockEntry entry in advisory[session.ProcessId])
            {
                bool isAwaited = entry.IsGranted && Array.Exists(wantedAdvisory,
                    other => other.Key == entry.Key && other.ProcessId != entry.ProcessId && !(other.IsShared && entry.IsShared));
                yield return Describe(entry.IsGranted ? held : wanted, entry) with { IsAwaited = isAwaited };
            }

            foreach (TableLock table in session.Tables)
            {
                bool isAwaited = Array.Exists(others, other => other.WantedTable?.ConflictsWith(table) == true);
                yield return Describe(held, table) with { IsAwaited = isAwaited };
            }

            foreach (ListedRowLock row in session.Rows)
            {
                bool isAwaited = Array.Exists(others, other => other.WantedRow?.ConflictsWith(row) == true);
                yield return Describe(held, row, shardOf) with { IsAwaited = isAwaited };
            }
        }
    }

    private LockOverview Describe(LockOverview owner, TableLock table) => owner with
    {
        Kind = table.Kind == LockTargetKind.Relation ? LockKind.Table : LockKind.Catalog,
        Mode = $"{table.Mode}Lock",
        Table = table.Kind is LockTargetKind.Relation or LockTargetKind.Definition ? FindName(table) : null,
    };

    private static LockOverview Describe(LockOverview owner, AdvisoryLockEntry entry) => owner with
    {
        Kind = LockKind.Advisory,
        Mode = entry.IsShared ? "ShareLock" : "ExclusiveLock",
        AdvisoryKey = entry.Key.IsPair
            ? string.Create(CultureInfo.InvariantCulture, $"{entry.Key.Value >> 32},{unchecked((int)entry.Key.Value)}")
            : entry.Key.Value.ToString(CultureInfo.InvariantCulture),
    };

    private LockOverview Describe(LockOverview owner, ListedRowLock row, Func<byte[], int> shardOf)
    {
        ReadOnlySpan<byte> bytes = NamespaceKey.BytesOf(row.Key);
        Table? table = FindTable(KeyEncoding.ReadInteger(ref bytes));
        long indexId = KeyEncoding.ReadInteger(ref bytes);
        return owner with
        {
            Kind = LockKind.Row,
            Key = row.Key,
            Shard = shardOf(row.Key),
            Table = table is null ? null : _names[(table.Catalog!.Database, table.Id)],
            Index = table?.Indexes.FirstOrDefault(index => !index.IsPrimary && index.StorageId == indexId)?.Name,
            Mode = RowLockLevel.Decode(row.Level).Mode switch
            {
                RowLockMode.KeyShare => "FOR KEY SHARE",
                RowLockMode.Share => "FOR SHARE",
                RowLockMode.NoKeyUpdate => "FOR NO KEY UPDATE",
                RowLockMode.Update => "FOR UPDATE",
                _ => "WRITE",
            },
        };
    }
}
