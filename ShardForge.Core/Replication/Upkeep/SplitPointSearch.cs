using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Splits;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;

namespace ShardForge.Replication.Upkeep;

/// <summary>Finds the slot at which a split makes two halves of about the same size.</summary>
/// <remarks>
/// Keys that are hashed whole spread evenly, so the middle slot will do. With another partition rule or with table rows, many keys share a
/// slot. Then the LSM engine is sampled, at the same cost for every size, and other engines are scanned in steps.
/// </remarks>
internal sealed class SplitPointSearch(ReplicaCore core, GarbageCompaction garbage) : ReplicaPart(core)
{
    // The number of keys measured in one step, which takes a few milliseconds.
    private const int PartEntriesMax = 20_000;

    // This gives a share of one half to within about two percent.
    private const int SampledBlocksMax = 1_024;

    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(20);

    /// <exception cref="ObjectDisposedException">The engine is closed.</exception>
    public async ValueTask<SplitSurvey> RunAsync(CancellationToken cancellationToken)
    {
        ShardShape shape = Core.AppliedShape;
        SlotRange slots = shape.Slots;
        SlotBytes bytes = new(slots);
        EngineHandle handle = Core.Engine.Handle;
        bool isEven = Options.PartitionRule.Kind == PartitionRuleKind.WholeKey && !Read(handle, SpaceCursor.HasOthers);
        byte[] userKey = [];
        long ownBytes = 0;
        if (handle.Engine is LsmEngine engine)
        {
            // A test for garbage costs a read, so one entry stands for those since the last test.
            StorageStatistics sizes = engine.GetStatistics();
            long untested = 0, testedEvery = (sizes.DiskBytes + sizes.ColdBytes + sizes.MemtableBytes) / SampledBlocksMax;
            await engine.SampleEntriesAsync(SampledBlocksMax, (key, value, weight) =>
            {
                if (!TryAdd(key, weight) || (untested += weight) < testedEvery)
                    return;
                ownBytes += garbage.IsGarbage(engine, key, value) ? 0 : untested;
                untested = 0;
            }, cancellationToken).ConfigureAwait(false);
            ownBytes += untested;
        }
        else if (!isEven && slots.First < slots.Last)
        {
            for (byte[]? from = null; (from = Read(handle, each => Measure(each, from))) is not null;)
                await Task.Delay(s_pause, cancellationToken).ConfigureAwait(false);
        }

        Slot? middle = slots.First == slots.Last ? null
            : isEven ? new Slot((ushort)(((slots.First + slots.Last) / 2) + 1)) : bytes.FindMiddle();
        return new SplitSurvey(middle, ownBytes) { Bytes = bytes };

        byte[]? Measure(IStorageEngine scanned, byte[]? from)
        {
            using SpaceCursor iterator = new(scanned, KeySpace.Version);
            bool any = from is null ? iterator.MoveNext() : iterator.Seek(from);
            for (int i = 0; any; i++, any = iterator.MoveNext())
            {
                if (i == PartEntriesMax)
                    return iterator.Key.ToArray();
                TryAdd(iterator.Key, iterator.Key.Length + iterator.Value.Length);
            }

            return null;
        }

        // Returns false for a key that is no version, or that a split has moved away.
        bool TryAdd(ReadOnlySpan<byte> key, long weight)
        {
            if (userKey.Length < key.Length)
                userKey = new byte[2 * key.Length];
            if (MvccKey.SpaceOf(key) != KeySpace.Version || !MvccKey.TryReadUserKey(key, KeySpace.Version, userKey, out int length, out _))
                return false;
            Slot slot = Options.PartitionRule.SlotOf(userKey.AsSpan(0, length));
            if (slots.Contains(slot))
                bytes.Add(slot, weight);
            return slots.Contains(slot);
        }
    }

    private static T Read<T>(EngineHandle handle, Func<IStorageEngine, T> read)
    {
        ObjectDisposedException.ThrowIf(!handle.TryEnter(), handle);
        try
        {
            return read(handle.Engine);
        }
        finally
        {
            handle.Exit();
        }
    }
}
