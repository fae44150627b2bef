namespace ShardForge.Replication.Reads;

/// <summary>Counts the pages that a scan with pushdown holds against its caller's memory, until it is disposed.</summary>
internal interface IScanBuffers : IDisposable
{
    /// <summary>Returns how many pages the scan may hold from now on: those that it needs, and more while the node has memory.</summary>
    int HoldPages(int needed, int wanted);
}
