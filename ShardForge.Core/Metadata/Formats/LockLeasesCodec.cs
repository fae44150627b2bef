using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Formats;

/// <summary>Encodes <see cref="LockLeases"/> for the metadata group's image and for the oracle's answers.</summary>
/// <remarks><code>
/// leases | version | version of the last end | count | lease | lease | ... |
/// lease  | number | node id string | run |
/// </code></remarks>
internal static class LockLeasesCodec
{
    public static void Write(MetadataWriter writer, LockLeases leases)
    {
        writer.Number(leases.Version).Number(leases.LastEnd).Number(leases.Live.Count);
        foreach (LockLease lease in leases.Live)
            writer.Number(lease.Number).Text(lease.NodeId).Number(lease.Run);
    }

    public static LockLeases Read(ref MetadataReader reader)
    {
        (ulong version, ulong lastEnd) = (reader.Number(), reader.Number());
        LockLease[] live = new LockLease[reader.Count()];
        for (int i = 0; i < live.Length; i++)
            live[i] = new LockLease(reader.Number(), reader.Text(), reader.Number());
        return new LockLeases(version, lastEnd, live);
    }
}
