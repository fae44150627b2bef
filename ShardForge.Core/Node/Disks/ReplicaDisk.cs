using ShardForge.Metadata;
using ShardForge.Replication;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Node.Disks;

/// <summary>Answers a replica's questions about the space on its disk and on that of the log.</summary>
internal sealed class ReplicaDisk(NodeCore core, Disk disk) : IReplicaDisk
{
    public bool NeedsSpace => !core.Directory.HasRoom || !disk.HasRoom;

    public long MarginBytes => disk.Reserve?.MarginBytes ?? 0;

    public bool IsNearlyOut => disk.Reserve is { IsNearlyOut: true } || core.Disks.LogDisk.Reserve is { IsNearlyOut: true };

    public bool HasLogRoom => core.Directory.Log.HasRoomForDeletes;

    public bool IsLogBehind => core.Directory.Log.IsBehind;

    public bool HasRoomFor(long bytes) => core.Config.DataDirectory is null || core.Disks.HasRoomFor(disk, bytes);

    public void NoteApplied(int bytes) => disk.Reserve?.NoteApplied(bytes);

    // A user table's storage id is negative, or above those of the catalog.
    public bool IsUserData(ReadOnlySpan<byte> key)
    {
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables)
            return !NamespaceKey.IsReserved(key);
        ReadOnlySpan<byte> bytes = NamespaceKey.BytesOf(key);
        return KeyEncoding.ReadInteger(ref bytes) is < 0 or >= Oids.FirstUserId;
    }
}
