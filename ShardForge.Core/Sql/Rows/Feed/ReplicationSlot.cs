using System.Text;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>A logical replication slot: a position in the cluster's history, and a hold that keeps what follows it (R170).</summary>
/// <remarks><code>
/// key     | "slot/" | name | 00 |          in the System namespace, which backups leave out, and in the catalog's shard
/// value   a row: id, database, confirmed position, is temporary, is lost, its last user, number of its users, start, first position
/// </code>
/// A position (LSN) is a timestamp. It says that every commit with a lower timestamp has been delivered.
/// </remarks>
/// <param name="Name">The name, which is unique in the cluster.</param>
/// <param name="Id">Tells the slot from an earlier one with the same name.</param>
/// <param name="Database">The database whose changes it delivers.</param>
/// <param name="Confirmed">The position that its consumer has confirmed.</param>
internal sealed record ReplicationSlot(string Name, long Id, DatabaseId Database, Timestamp Confirmed)
{
    public const string Plugin = "pgoutput";

    /// <summary>How far before a commit the positions of its changes begin at most. As a time, that is 64 milliseconds.</summary>
    public const long Reach = 1 << 24;

    private const string Prefix = "slot/";

    private static readonly TableStorage s_values = SystemTables.Define(0, "slots", 1, ("only", SqlTypes.Int4), ("id", SqlTypes.Int8),
        ("database", SqlTypes.Int8), ("confirmed", SqlTypes.Int8), ("is_temporary", SqlTypes.Boolean), ("is_lost", SqlTypes.Boolean),
        ("user", SqlTypes.Int4), ("use_count", SqlTypes.Int8), ("start", SqlTypes.Int8), ("first", SqlTypes.Int8)).Storage;

    private static readonly byte[] s_onlyKey = s_values.KeyOf([Number(0)]);

    /// <summary>Where the next stream begins. That is after the confirmed position if there was nothing to send in between.</summary>
    public Timestamp Start { get => Timestamp.Later(field, Confirmed); init; }

    /// <summary>The position at which the slot was created, or zero if version 0.5 has written it since.</summary>
    public Timestamp First { get; init; }

    public bool IsTemporary { get; init; }

    /// <summary>Whether the slot was invalidated, and holds no history.</summary>
    public bool IsLost { get; init; }

    /// <summary>The process id of the session that took the slot last. Only that session can tell whether it still uses it.</summary>
    public int User { get; init; }

    /// <summary>How often the slot was taken. A user whose number is outdated has lost the slot.</summary>
    public long UseCount { get; init; }

    public string HoldName => $"{Prefix}{Name}/{Id:x}";

    /// <summary>Returns the timestamp up to which commits cannot affect the positions of changes after another one.</summary>
    public static Timestamp ReachBefore(Timestamp at) => new(at.Value - Math.Min(at.Value - 1, Reach));

    /// <summary>Returns the name of the slot that a hold belongs to, or null for any other hold.</summary>
    public static string? NameIn(string hold) => hold.StartsWith(Prefix, StringComparison.Ordinal) ? hold.Split('/')[1] : null;

    public static ValueTask<List<ReplicationSlot>> ReadAllAsync(StoreClient client, CancellationToken cancellationToken)
    {
        PlacedRange all = new(NamespaceKey.Prefix(KeyNamespace.System, Encoding.UTF8.GetBytes(Prefix)), SlotRange.Of(SystemTables.Slot));
        return client.ScanAsync(all, new ScanOptions(), cancellationToken)
            .Select(static entry => Read(Encoding.UTF8.GetString(NamespaceKey.BytesOf(entry.Key)[Prefix.Length..^1]), entry.Value))
            .ToListAsync(cancellationToken);
    }

    /// <summary>Changes a slot atomically, and returns the result. Null stands for no slot. The function may be called again.</summary>
    public static Task<ReplicationSlot?> ChangeAsync(
        StoreClient client, string name, Func<ReplicationSlot?, ReplicationSlot?> change, CancellationToken cancellationToken) =>
        client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                byte[] key = NamespaceKey.Create(KeyNamespace.System, Encoding.UTF8.GetBytes($"{Prefix}{name}\0"), SystemTables.Slot);
                ReplicationSlot? old = await transaction.GetAsync(key, cancellation).ConfigureAwait(false) is { } value
                    ? Read(name, value) : null;
                ReplicationSlot? changed = change(old);
                if (changed != old)
                    transaction.PutOwned(key, changed?.Write());
                return changed;
            },
            SystemTransactions.ForDrops, cancellationToken);

    private static ReplicationSlot Read(string name, byte[] value)
    {
        SqlValue[] row = s_values.Read(s_onlyKey, value);
        return new(name, row[1].Integer, new DatabaseId((uint)row[2].Integer), new Timestamp((ulong)row[3].Integer))
        {
            IsTemporary = row[4].Boolean,
            IsLost = row[5].Boolean,
            User = (int)row[6].Integer,
            UseCount = row[7].Integer,
            Start = new Timestamp((ulong)row[8].Integer),
            First = new Timestamp((ulong)row[9].Integer),
        };
    }

    private byte[] Write() => s_values.ValueOf([default, Number(Id), Number(Database.Number), Number((long)Confirmed.Value),
        Flag(IsTemporary), Flag(IsLost), Number(User), Number(UseCount), Number((long)Start.Value), Number((long)First.Value)],
        transaction: 0);
}
