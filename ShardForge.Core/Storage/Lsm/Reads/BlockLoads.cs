using System.Buffers;
using System.Runtime.ExceptionServices;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>The stored blocks that one call has missed (<see cref="DeferredReads"/>), which are read in batches. Not thread-safe.</summary>
/// <remarks>The blocks are kept until the call ends, so it makes progress however small the block cache is.</remarks>
internal sealed class BlockLoads : IDisposable
{
    /// <summary>The most blocks in one batch.</summary>
    public const int BlocksMax = 256;

    /// <summary>A batch takes no further block once it has this many bytes.</summary>
    private const int BatchBytesMax = 8 * 1024 * 1024;

    private readonly Dictionary<(TableReader Table, long Offset), Load> _loads = [];
    private List<Load> _wanted = [];
    private long _wantedBytes;
    private Task _reading = Task.CompletedTask;

    /// <summary>Adds a block to the next batch, unless that is full. The caller is in a read epoch.</summary>
    public void Add(TableReader table, BlockHandle handle)
    {
        if (_wanted.Count == BlocksMax || _wantedBytes >= BatchBytesMax || _loads.ContainsKey((table, handle.Offset)))
            return;
        Load load = new(table, handle.Offset, handle.Bytes + TableFormat.BlockTrailerBytes);
        _loads.Add((table, handle.Offset), load);
        table.Owner!.AddReference();
        _wanted.Add(load);
        _wantedBytes += load.Read.Buffer.Length;
    }

    /// <summary>Gets a block that an earlier batch has read, or throws the error with which that failed.</summary>
    public bool TryGet(TableReader table, long offset, out ReadOnlySpan<byte> stored)
    {
        stored = default;
        if (!_loads.TryGetValue((table, offset), out Load? load) || !load.HasEnded)
            return false;
        if (load.Error is null)
        {
            stored = load.Buffer.AsSpan(0, load.BytesRead);
            return true;
        }

        if (load.Read.File == table.File)
            ExceptionDispatchInfo.Throw(load.Error);

        // The SSTable moved to or from the object store, and its old file was closed under the read.
        _loads.Remove((table, offset));
        load.Release();
        return false;
    }

    /// <summary>Reads the blocks that were added since the last call. The task never fails.</summary>
    public Task ReadAsync()
    {
        List<Load> wanted = _wanted;
        (_wanted, _wantedBytes) = ([], 0);
        return _reading = ReadAsync(wanted);
    }

    public void Dispose()
    {
        // After a cancellation, reads may still be writing into the buffers.
        if (_reading.IsCompleted)
            Release();
        else
            _reading.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(LastResort.Guard(Release));
    }

    private static Task ReadAsync(List<Load> wanted)
    {
        if (wanted.Count == 0)
            return Task.CompletedTask;
        wanted[0].Table.Owner!.Store.CountQueuedReads(wanted.Count);
        if (!wanted.Exists(IsRemote))
            return ReadLocalAsync(wanted);
        ILookup<bool, Load> places = wanted.ToLookup(IsRemote);
        return Task.WhenAll(places[true].Select(FetchAsync).Append(ReadLocalAsync([.. places[false]])));

        static bool IsRemote(Load load) => ColdFile.Of(load.Read.File) is not null;
    }

    private static async Task ReadLocalAsync(List<Load> loads)
    {
        if (loads.Count == 0)
            return;
        FileRead[] reads = new FileRead[loads.Count];
        int[] bytesRead = new int[loads.Count];
        for (int i = 0; i < reads.Length; i++)
            (reads[i], bytesRead[i]) = (loads[i].Read, -1);
        Exception? failure = null;
        try
        {
            await loads[0].Table.Owner!.Store.FileSystem.ReadAsync(reads, bytesRead).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            failure = error;
        }

        for (int i = 0; i < reads.Length; i++)
            loads[i].End(bytesRead[i], bytesRead[i] < 0 ? failure : null);
    }

    private static async Task FetchAsync(Load load)
    {
        try
        {
            load.End(await ColdFile.ReadAsync(load.Read.File, load.Read.Buffer, load.Read.Offset).ConfigureAwait(false), error: null);
        }
        catch (Exception error)
        {
            load.End(0, error);
        }
    }

    private void Release()
    {
        foreach (Load load in _loads.Values)
            load.Release();
    }

    /// <summary>One block, with a reference that keeps its SSTable open.</summary>
    private sealed class Load
    {
        public Load(TableReader table, long offset, int bytes)
        {
            Table = table;
            Buffer = ArrayPool<byte>.Shared.Rent(bytes);
            Read = new FileRead(table.File, offset, Buffer.AsMemory(0, bytes));
        }

        public TableReader Table { get; }

        public byte[] Buffer { get; }

        public FileRead Read { get; }

        public bool HasEnded { get; private set; }

        public int BytesRead { get; private set; }

        public Exception? Error { get; private set; }

        public void End(int bytes, Exception? error) => (HasEnded, BytesRead, Error) = (true, Math.Max(0, bytes), error);

        public void Release()
        {
            ArrayPool<byte>.Shared.Return(Buffer);
            Table.Owner!.Release();
        }
    }
}
