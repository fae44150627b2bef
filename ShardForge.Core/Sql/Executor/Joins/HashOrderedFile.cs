using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// A spilled <see cref="JoinTable"/>: the entries are on disk, sorted by hash, and each block's hash range is kept in memory.
/// </summary>
/// <remarks>
/// A probe reads one small block, and probes in hash order read the file once. Unlike hash partitioning, this needs no special case for a
/// key whose rows do not fit in memory. <paramref name="width"/> is the number of values in an entry.
/// </remarks>
internal sealed class HashOrderedFile(StatementRun run, int width) : IDisposable
{
    private const int BlockBytes = 2 * 1024;
    private const int IndexEntryBytes = 16;

    private readonly SpillFile _file = run.Memory.CreateFile(BlockBytes);
    private readonly StatementMemory.Share _memory = run.Memory.Open();
    private readonly List<Block> _blocks = [];
    private ExternalSorter? _sorter = new(run, [SortKey.OfSlot(SqlTypes.Int8, width - 1)]);
    private (int Number, List<SqlValue[]> Entries)? _lastRead;

    private readonly record struct Block(long Offset, int FirstHash, int LastHash);

    public void Add(SqlValue[] entry) => _sorter!.Add(entry);

    /// <summary>Sorts the entries and writes the file. Call once, after the last <see cref="Add"/>.</summary>
    public void Seal()
    {
        using ExternalSorter sorter = _sorter!;
        _sorter = null;
        foreach (SqlValue[] entry in sorter.Read())
        {
            int hash = JoinTable.HashOf(entry);
            if (_file.IsAtBlockStart)
            {
                run.Cancellation.ThrowIfCancellationRequested();
                _memory.Add(IndexEntryBytes);
                _blocks.Add(new Block(_file.Length, hash, hash));
            }

            _blocks[^1] = _blocks[^1] with { LastHash = hash };
            _file.Append(entry);
        }

        _file.EndBlock();
        run.Profile?.AddSpilled(_file.Length);
    }

    public IEnumerable<SqlValue[]> ReadAll() => _file.ReadRows(0, _file.Length, run.Cancellation);

    public IEnumerable<SqlValue[]> Find(int hash)
    {
        int low = SortedSpan.CountBefore(CollectionsMarshal.AsSpan(_blocks), hash, static (block, hash) => block.LastHash < hash);
        for (int number = low; number < _blocks.Count && _blocks[number].FirstHash <= hash; number++)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            long offset = _blocks[number].Offset;
            if (_lastRead?.Number != number)
                _lastRead = (number, _file.ReadBlock(ref offset));
            foreach (SqlValue[] entry in _lastRead!.Value.Entries)
            {
                if (JoinTable.HashOf(entry) == hash)
                    yield return entry;
            }
        }
    }

    public void Dispose()
    {
        _sorter?.Dispose();
        _file.Dispose();
        _memory.Dispose();
    }
}
