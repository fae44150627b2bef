using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary><c>pg_replication_slots</c> and <c>pg_stat_replication</c>, which show the slots and streams of all nodes.</summary>
internal static class SlotRelations
{
    private sealed record Entry(ReplicationSlot Slot, string Database, bool IsActive);

    private sealed record Sender(ClientReport Client, SlotActivity? Stream, long Now);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["pg_replication_slots"] = new SystemRows<Entry>(ReadSlots)
        {
            Load = static async (server, run) =>
            {
                List<ReplicationSlot> slots = server.Loaded.Slots ??=
                    await ReplicationSlot.ReadAllAsync(server.OwnSession.Engine.Client, run.Cancellation).ConfigureAwait(false);
                if (slots.Count > 0)
                    await LoadClientsAsync(server, run).ConfigureAwait(false);
            },
            ["slot_name"] = static each => Text(each.Slot.Name),
            ["plugin"] = static _ => Text(ReplicationSlot.Plugin),
            ["slot_type"] = static _ => Text("logical"),
            ["datoid"] = static each => Number(each.Slot.Database.Oid),
            ["database"] = static each => Text(each.Database),
            ["temporary"] = static each => Flag(each.Slot.IsTemporary),
            ["active"] = static each => Flag(each.IsActive),
            ["active_pid"] = static each => each.IsActive ? Number(each.Slot.User) : SqlValue.Null,
            ["restart_lsn"] = static each => Lsn(each.Slot.IsLost ? 0 : each.Slot.Confirmed.Previous.Value),
            ["confirmed_flush_lsn"] = static each => Lsn(each.Slot.Confirmed.Value),
            ["wal_status"] = static each => Text(each.Slot.IsLost ? "lost" : "reserved"),
            ["two_phase"] = static _ => Flag(false),
            ["conflicting"] = static each => Flag(each.Slot.IsLost),
        },
        ["pg_stat_replication"] = new SystemRows<Sender>(ReadSenders)
        {
            Load = LoadClientsAsync,
            ["pid"] = static each => Number(each.Client.ProcessId),
            ["usesysid"] = static each => Optional(each.Client.UserOid),
            ["usename"] = static each => Text(each.Client.User),
            ["application_name"] = static each => Text(each.Client.Application),
            ["client_addr"] = static each => Text(each.Client.Address),
            ["client_port"] = static each => Optional(each.Client.Port),
            ["backend_start"] = static each => Optional(each.Client.ConnectedAt),
            ["state"] = static each => Text(each.Stream?.State),
            ["sent_lsn"] = static each => Lsn(each.Stream?.Sent),
            ["write_lsn"] = static each => Lsn(each.Stream?.Written),
            ["flush_lsn"] = static each => Lsn(each.Stream?.Flushed),
            ["replay_lsn"] = static each => Lsn(each.Stream?.Applied),
            ["write_lag"] = static each => Lag(each, each.Stream?.Written),
            ["flush_lag"] = static each => Lag(each, each.Stream?.Flushed),
            ["replay_lag"] = static each => Lag(each, each.Stream?.Applied),
            ["sync_priority"] = static each => Optional(each.Stream is null ? null : 0),
            ["sync_state"] = static each => Text(each.Stream is null ? null : "async"),
            ["reply_time"] = static each => Optional(each.Stream?.RepliedAt),
        },
    };

    private static async ValueTask LoadClientsAsync(ServerView server, StatementRun run) =>
        server.Loaded.SlotUsers ??= await server.OwnSession.ListClientsAsync(run.Cancellation).ConfigureAwait(false);

    // An idle session in a node's process is not listed, so a temporary slot counts as active for as long as it exists.
    private static IEnumerable<Entry> ReadSlots(ServerView server) =>
        from slot in server.Loaded.Slots!
        let database = server.Catalog.Databases.Find(slot.Database)
        where database is not null
        let name = slot.Database == server.Catalog.Database ? server.OwnSession.Context.DatabaseName
            : database.Name is "" ? server.Session.ClusterName : database.Name
        select new Entry(slot, name, slot.IsTemporary || server.Loaded.SlotUsers!.Exists(client => client.Uses(slot)));

    private static IEnumerable<Sender> ReadSenders(ServerView server) =>
        from client in server.Loaded.SlotUsers!
        where client.Slot?.State is not null
        let shown = ClientPrivileges.Restrict(server, client)
        select new Sender(shown, shown.Slot, server.OwnSession.Context.StatementStart);

    private static SqlValue Optional(long? number) => number is { } known ? Number(known) : SqlValue.Null;

    private static SqlValue Lsn(ulong? position) => Optional(position > 0 ? (long)position : null);

    private static SqlValue Lag(Sender sender, ulong? position) => position is not (> 0 and ulong known) ? SqlValue.Null
        : SqlValue.From(new SqlInterval(Math.Max(sender.Now - Timestamps.ToMicroseconds(new Timestamp(known).Time), 0), 0, 0));
}
