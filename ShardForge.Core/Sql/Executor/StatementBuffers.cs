using ShardForge.Replication.Reads;

namespace ShardForge.Sql.Executor;

/// <summary>Counts the pages, blocks and batches that one operator holds on their way through it. Not thread-safe.</summary>
/// <remarks>
/// They count toward the node's memory for statements, so other operators spill earlier, but they cause no error. When many statements
/// run, each gets only the buffers that it cannot do without, and those are smaller (<see cref="StatementMemory.BatchBytes"/>).
/// </remarks>
internal sealed class StatementBuffers(StatementMemory memory) : IScanBuffers
{
    // A smaller change is not counted, so that short statements touch no shared counter.
    private const int StepBytes = 32 * 1024;

    private long _bytes;

    /// <summary>Returns how many buffers the operator may hold from now on, which is between the two numbers.</summary>
    public int Hold(int needed, int wanted, long bytesOfEach)
    {
        int count = wanted <= needed ? needed
            : (int)Math.Clamp((memory.SpareBufferBytes / bytesOfEach) + (_bytes / bytesOfEach), needed, wanted);
        long change = (count * bytesOfEach) - _bytes;
        if (Math.Abs(change) >= StepBytes)
        {
            _bytes += change;
            memory.AddBuffers(change);
        }

        return count;
    }

    /// <summary>Counts one batch of rows, and returns the size that it may have.</summary>
    public int HoldBatch()
    {
        int bytes = memory.BatchBytes;
        Hold(needed: 1, wanted: 1, bytes);
        return bytes;
    }

    public int HoldPages(int needed, int wanted) => Hold(needed, wanted, memory.BatchBytes / 4);

    public void Dispose()
    {
        if (_bytes != 0)
            memory.AddBuffers(-_bytes);
        _bytes = 0;
    }
}
