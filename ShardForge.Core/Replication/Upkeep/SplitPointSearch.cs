using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Splits;
using ShardForge.Storage;

namespace ShardForge.Replication.Upkeep;

/// <summary>Finds the slot at which a split makes two halves of about the same size.</summary>
internal sealed class SplitPointSearch(ReplicaCore core) : ReplicaPart(core)
{
    // The number of keys measured in one step, which takes a few milliseconds.
    private const int PartEntriesMax = 20_000;

    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(20);

    /// <summary>
    /// Returns the first slot of the upper half, or null if the data cannot be divided usefully. Keys that are hashed whole spread evenly,
    /// so the middle slot will do. With another partition rule or with table rows, many keys share a slot, and the shard is scanned in
    /// steps.
    /// </summary>
    public async ValueTask<Slot?> RunAsync(CancellationToken cancellationToken)
    {
        ShardShape shape = Core.AppliedShape;
        SlotRange slots = shape.Slots;
        if (slots.First == slots.Last)
            return null;
        SlotBytes bytes = new(slots);
        byte[]? from = null;
        do
        {
            if (!TryEnterEngine(out EngineHandle? engine))
                return null;
            try
            {
                if (from is null && Options.PartitionRule.Kind == PartitionRuleKind.WholeKey && !SpaceCursor.HasOthers(engine.Engine))
                    return new Slot((ushort)(((slots.First + slots.Last) / 2) + 1));
                from = Measure(bytes, engine.Engine, shape, from);
            }
            finally
            {
                engine.Exit();
            }

            await Task.Delay(s_pause, cancellationToken).ConfigureAwait(false);
        }
        while (from is not null);
        return bytes.FindMiddle();
    }

    private byte[]? Measure(SlotBytes bytes, IStorageEngine engine, ShardShape shape, byte[]? from)
    {
        using SpaceCursor iterator = new(engine, KeySpace.Version);
        byte[] userKey = [];
        bool any = from is null ? iterator.MoveNext() : iterator.Seek(from);
        for (int i = 0; any; i++, any = iterator.MoveNext())
        {
            ReadOnlySpan<byte> key = iterator.Key;
            if (i == PartEntriesMax)
                return key.ToArray();
            if (userKey.Length < key.Length)
                userKey = new byte[2 * key.Length];
            if (MvccKey.TryReadUserKey(key, KeySpace.Version, userKey, out int length, out _) && shape.Contains(userKey.AsSpan(0, length)))
                bytes.Add(Options.PartitionRule.SlotOf(userKey.AsSpan(0, length)), key.Length + iterator.Value.Length);
        }

        return null;
    }
}
