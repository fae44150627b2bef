using System.Buffers;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>Reads many keys from one read state at one sequence number, in key order, with their missing blocks in batches.</summary>
/// <param name="environment">The engine's shared state.</param>
/// <param name="sorted">The keys in order, each with its place in the result.</param>
/// <param name="state">The read state. This object takes over the reference.</param>
/// <param name="sequence">The highest visible sequence number.</param>
internal sealed class MultiKeyRead(
    LsmEnvironment environment, (ReadOnlyMemory<byte> Key, int Place)[] sorted, ReadState state, ulong sequence)
{
    private const int Done = -1;

    private readonly byte[]?[] _values = new byte[]?[sorted.Length];
    private readonly ArrayBufferWriter<byte> _value = new();

    public async ValueTask<byte[]?[]> RunAsync(IStorageEngine engine, CancellationToken cancellationToken)
    {
        try
        {
            for (int first = 0; first < sorted.Length; first += BlockLoads.BlocksMax)
            {
                await DeferredReads.RunAsync(engine, (Read: this, First: first, Token: cancellationToken),
                    static call => call.Read.ReadFrom(call.First, call.Token), cancellationToken).ConfigureAwait(false);
            }

            return _values;
        }
        finally
        {
            state.Release();
        }
    }

    // A key that has missed no block has its final value, and is skipped by later passes.
    private bool ReadFrom(int first, CancellationToken cancellationToken)
    {
        using ReadEpoch epoch = ReadEpoch.Enter();
        environment.ThrowIfDisposed();
        DeferredReads? deferred = DeferredReads.Current;
        int count = Math.Min(BlockLoads.BlocksMax, sorted.Length - first);
        foreach (ref (ReadOnlyMemory<byte> Key, int Place) entry in sorted.AsSpan(first, count))
        {
            if (entry.Place == Done)
                continue;
            cancellationToken.ThrowIfCancellationRequested();
            environment.Counters.CountRead();
            _value.ResetWrittenCount();
            int? misses = deferred?.MissCount;
            if (state.TryGet(entry.Key.Span, sequence, _value))
                _values[entry.Place] = _value.WrittenSpan.ToArray();
            if (deferred?.MissCount == misses)
                entry.Place = Done;
        }

        return true;
    }
}
