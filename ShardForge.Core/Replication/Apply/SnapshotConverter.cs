using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Consensus.Snapshots;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication.Apply;

/// <summary>Turns a replica's checkpoint into a stream of keys and values, and such a stream into a new generation.</summary>
/// <remarks>
/// <code>
/// stream | frame | frame | ... | 0 4 |
/// frame  | length 4 | puts, as in a StorageBatch |          little-endian
/// </code>
/// Keys are sent in descending order, so that each key's versions arrive oldest first. The LSM engine relies on that order (R26): if k@70
/// were flushed before k@50 arrived, a point read would stop at k@50.
/// </remarks>
internal sealed class SnapshotConverter(ReplicaCore core) : ReplicaPart(core), ISnapshotConverter
{
    private const int LengthBytes = 4, FrameBytesTarget = 256 * 1024;
    private const int FrameBytesMax = (2 * FrameBytesTarget) + StorageBatch.KeyBytesMax + StorageBatch.ValueBytesMax;

    public string Engine => Options.StorageEngine.Name;

    public async ValueTask<ISnapshotExport> ExportAsync(string directory, CancellationToken cancellationToken) =>
        new Exporter(await OpenAsync(directory, cancellationToken).ConfigureAwait(false));

    public ISnapshotImport Import(long generation) =>
        new Importer(OpenAsync(Core.Engine.GetDirectory(generation)!, Core.Stopping).AsTask().GetAwaiter().GetResult(), Core.Stopping);

    public void CheckFiles(long generation)
    {
        if (NameOf(generation) is { } received && NameOf(Core.Engine.Handle.Generation) is { } own
            && !string.Equals(received, own, StringComparison.Ordinal))
        {
            throw new IOException($"The leader sent files of the engine '{received}', and this node uses '{own}'. The leader's version "
                + "cannot convert snapshots: upgrade all nodes before you mix engines.");
        }

        string? NameOf(long number) => EngineMarker.FindName(Options.FileSystem, Core.Engine.GetDirectory(number)!);
    }

    // There is no compaction filter, because it needs the replica's state, and that arrives last.
    private ValueTask<IStorageEngine> OpenAsync(string directory, CancellationToken cancellationToken) =>
        Options.StorageEngine.OpenAsync(EngineGenerations.ContextOf(Options, directory), cancellationToken);

    private sealed class Exporter(IStorageEngine engine) : ISnapshotExport
    {
        private readonly StorageBatch _batch = new();
        private readonly ArrayBufferWriter<byte> _frame = new();
        private IStorageIterator? _entries;
        private int _sent;
        private bool _hasEntry, _isLastFrame;

        public (int Bytes, bool IsLast) Read(Span<byte> target)
        {
            int bytes = 0;
            while (bytes < target.Length && !IsAtEnd)
            {
                if (_sent == _frame.WrittenCount)
                    FillFrame();
                int count = Math.Min(target.Length - bytes, _frame.WrittenCount - _sent);
                _frame.WrittenSpan.Slice(_sent, count).CopyTo(target[bytes..]);
                _sent += count;
                bytes += count;
            }

            return (bytes, IsAtEnd);
        }

        public ValueTask DisposeAsync()
        {
            _entries?.Dispose();
            return engine.DisposeAsync();
        }

        private bool IsAtEnd => _isLastFrame && _sent == _frame.WrittenCount;

        private void FillFrame()
        {
            if (_entries is null)
            {
                _entries = engine.Scan(KeyRange.All, new StorageScanOptions { BypassesCache = true });
                _hasEntry = _entries.SeekLast();
            }

            _batch.Clear();
            for (; _hasEntry && _batch.Encoded.Length < FrameBytesTarget; _hasEntry = _entries.MovePrevious())
            {
                // The record of the last cleanup holds this engine's sizes. Without it, the receiver measures its own.
                if (!_entries.Key.SequenceEqual(SplitCleanup.RecordKey))
                    _batch.Put(_entries.Key, _entries.Value);
            }

            _frame.ResetWrittenCount();
            BinaryPrimitives.WriteInt32LittleEndian(_frame.GetSpan(LengthBytes), _batch.Encoded.Length);
            _frame.Advance(LengthBytes);
            _frame.Write(_batch.Encoded);
            _sent = 0;
            _isLastFrame = _batch.Count == 0;
        }
    }

    private sealed class Importer(IStorageEngine engine, CancellationToken stopping) : ISnapshotImport
    {
        private readonly StorageBatch _batch = new();
        private readonly ArrayBufferWriter<byte> _part = new();
        private int? _frameBytes;       // null while the part is a frame's length

        public void Write(ReadOnlySpan<byte> bytes)
        {
            while (!bytes.IsEmpty)
            {
                if (_frameBytes == 0)
                    throw new InvalidDataException("A snapshot's stream continues after its last frame.");
                int wanted = _frameBytes ?? LengthBytes, count = Math.Min(bytes.Length, wanted - _part.WrittenCount);
                _part.Write(bytes[..count]);
                bytes = bytes[count..];
                if (_part.WrittenCount < wanted)
                    return;
                if (_frameBytes is null)
                {
                    _frameBytes = BinaryPrimitives.ReadInt32LittleEndian(_part.WrittenSpan);
                    if (_frameBytes is < 0 or > FrameBytesMax)
                        throw new InvalidDataException($"A snapshot's frame has {_frameBytes:N0} bytes; the limit is {FrameBytesMax:N0}.");
                }
                else
                {
                    _batch.Clear();
                    _batch.Append(_part.WrittenSpan);
                    engine.WriteAsync(_batch, StorageDurability.Buffered, stopping).AsTask().GetAwaiter().GetResult();
                    _frameBytes = null;
                }

                _part.ResetWrittenCount();
            }
        }

        public void Complete()
        {
            if (_frameBytes != 0)
                throw new InvalidDataException("A snapshot's stream ends before its last frame.");
            engine.FlushAsync(stopping).AsTask().GetAwaiter().GetResult();
        }

        public void Dispose() => engine.DisposeAsync().AsTask().GetAwaiter().GetResult();
    }
}
