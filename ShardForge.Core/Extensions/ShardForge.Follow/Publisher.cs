using Npgsql;
using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using NpgsqlTypes;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>A position in the source's log after all transactions that had committed at a time.</summary>
internal readonly record struct Mark(NpgsqlLogSequenceNumber Position, DateTimeOffset Time);

/// <summary>What a follower keeps at the source: a slot and a publication of one name.</summary>
/// <remarks>
/// The follower writes neither rows nor messages there, because the source's other subscribers would get them. Version 0.5 also kept a
/// schema of that name. The publication lists its tables, so that a new table without a key does not fail the application's updates.
/// </remarks>
internal sealed class Publisher(Link source, string name)
{
    private static readonly TimeSpan s_poll = TimeSpan.FromMilliseconds(20);

    private readonly string _quoted = Link.Quote(name);

    public Task<bool> ExistsAsync() => source.ExistsAsync("""
        select from pg_publication where pubname = $1 union all select from pg_namespace where nspname = $1
        union all select from pg_replication_slots where slot_name = $1 and database = current_database()
        """, name);

    /// <returns>The ids of the published tables.</returns>
    public async Task<HashSet<uint>> ListAsync() => [.. (await source.ListAsync(
        "select prrelid from pg_publication_rel r join pg_publication p on p.oid = prpubid where pubname = $1", name))
        .Select(static id => uint.Parse(id))];

    public async Task PublishAsync(IEnumerable<Relation> tables)
    {
        // From version 18, a table's updates fail if its replica identity has a generated column that is not published.
        if (!await source.ExistsAsync("select from pg_publication where pubname = $1", name))
        {
            await source.ExecuteAsync($"create publication {_quoted}"
                + (source.Version >= 18 ? " with (publish_generated_columns = stored)" : ""));
        }

        HashSet<uint> published = await ListAsync();
        foreach (Relation[] some in tables.Where(table => !published.Contains(table.Id)).Chunk(100))
            await source.ExecuteAsync($"alter publication {_quoted} add table {string.Join(", ", some.Select(static one => one.Only))}");
    }

    /// <summary>Takes a mark. Once the stream has passed it, every earlier commit has arrived.</summary>
    /// <remarks>PostgreSQL streams only what it has flushed. The id gives this transaction a commit record, which causes that.</remarks>
    public async Task<Mark> MarkAsync()
    {
        string?[] row = (await source.QueryAsync("select pg_current_wal_insert_lsn(), now(); select pg_current_xact_id()"))[0];
        return new Mark(NpgsqlLogSequenceNumber.Parse(row[0]!), DateTimeOffset.Parse(row[1]!));
    }

    /// <summary>Whether the slot still has every change from a position on.</summary>
    public Task<bool> CanResumeAtAsync(NpgsqlLogSequenceNumber position) => source.ExistsAsync("""
        select from pg_replication_slots
        where slot_name = $1 and wal_status is distinct from 'lost' and confirmed_flush_lsn::pg_lsn <= $2::pg_lsn
        """, name, $"{position}");

    /// <summary>Whether a transaction that has written to one of the tables is still open.</summary>
    public Task<bool> HasWritersAsync(IEnumerable<Relation> tables) => source.ExistsAsync("""
        select from pg_locks l join pg_database d on d.oid = l.database
        where datname = current_database() and mode in ('RowExclusiveLock', 'AccessExclusiveLock') and relation::text = any ($1)
        """, (object)tables.Select(static table => $"{table.Id}").ToArray());

    /// <summary>Creates the follower's slot, or a temporary one that only tells the position of its snapshot.</summary>
    public async Task<SlotSnapshot> CreateSlotAsync(bool isTemporary, string label, CancellationToken cancellationToken)
    {
        if (!isTemporary)
            await DropSlotAsync(cancellationToken);
        LogicalReplicationConnection connection = await source.Endpoint.OpenReplicationAsync(label, cancellationToken);
        try
        {
            PgOutputReplicationSlot slot = await connection.CreatePgOutputReplicationSlot(
                isTemporary ? $"{name}_{Guid.NewGuid().ToString("N")[..8]}" : name, isTemporary, LogicalSlotSnapshotInitMode.Export,
                cancellationToken: cancellationToken);
            return new SlotSnapshot(connection, slot.SnapshotName!, slot.ConsistentPoint);
        }
        catch (Exception error)
        {
            await connection.DisposeAsync();
            cancellationToken.ThrowIfCancellationRequested();
            throw ServerException.Of(source.Endpoint, error);
        }
    }

    /// <summary>Ends the session that reads the slot. Its client may be gone without the server having noticed.</summary>
    public async Task ReleaseSlotAsync(CancellationToken cancellationToken)
    {
        const string Active = "from pg_replication_slots where slot_name = $1 and active";
        while ((await source.ListAsync($"select pg_terminate_backend(active_pid) {Active}", name)).Count > 0)
            await Task.Delay(s_poll, cancellationToken);
    }

    /// <summary>Removes all of it. The slot goes first, because it is the one that fills a disk.</summary>
    public async Task DropAsync(CancellationToken cancellationToken)
    {
        await DropSlotAsync(cancellationToken);
        await source.ExecuteAsync($"drop publication if exists {_quoted}; drop schema if exists {_quoted} cascade");
    }

    private async Task DropSlotAsync(CancellationToken cancellationToken)
    {
        await ReleaseSlotAsync(cancellationToken);
        try
        {
            await source.ExecuteAsync("select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1", name);
        }
        catch (ServerException refusal) when (refusal.SqlState == PostgresErrorCodes.UndefinedObject)
        {
            // Another command has just dropped it.
        }
    }
}

/// <summary>A snapshot with the transactions that committed before a position. Sessions can import it until it is disposed.</summary>
internal sealed record SlotSnapshot(LogicalReplicationConnection Exporter, string Name, NpgsqlLogSequenceNumber Position) : IAsyncDisposable
{
    public ValueTask DisposeAsync() => Exporter.DisposeAsync();
}
