using ShardForge.Common;
using ShardForge.Metadata.Formats;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>A file with runs of data directories: <c>own-runs</c> or <c>peer-runs</c> (R38).</summary>
/// <remarks><code>
/// content | count | instance id 16 | open counter | run | log end | ...        a <see cref="MetadataFile"/>
/// </code>
/// It is overwritten without an fsync. A file that is torn, outdated or missing can let an old copy pass, but refuses no sound node.
/// </remarks>
internal sealed class RunFile(IFileSystem files, string path)
{
    private const ulong Magic = 0x534E555252504653;     // "SFPRRUNS"

    public DirectoryRun[] Read()
    {
        try
        {
            MetadataReader reader = new(MetadataFile.TryLoad(files, path, Magic) ?? [0]);
            DirectoryRun[] runs = new DirectoryRun[reader.Count()];
            for (int i = 0; i < runs.Length; i++)
                runs[i] = new(reader.Guid(), reader.Number(), reader.Number(), reader.Number());
            return runs;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or InvalidDataException or ShardForgeException)
        {
            return [];
        }
    }

    /// <returns>False if the disk is full or fails, which is a health problem of its own.</returns>
    public bool TryWrite(DirectoryRun[] runs)
    {
        MetadataWriter content = new MetadataWriter().Number(runs.Length);
        foreach (DirectoryRun run in runs)
            content.Guid(run.InstanceId).Number(run.OpenCounter).Number(run.Run).Number(run.LogEnd);
        try
        {
            MetadataFile.Overwrite(files, path, Magic, content.Written);
            return true;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }
}
