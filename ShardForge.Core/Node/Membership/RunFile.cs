using ShardForge.Common;
using ShardForge.Metadata.Formats;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>A file with runs of data directories: <c>own-runs</c> or <c>peer-runs</c> (R38).</summary>
/// <remarks><code>
/// content | count | instance id 16 | open counter | run | log end | ... | text           a <see cref="MetadataFile"/>
/// </code>
/// It is overwritten without an fsync. A file that is torn, outdated or missing can let an old copy pass, but refuses no sound node.
/// <para>A directory's runs stand from the oldest on, and the last one counts for a handshake.</para>
/// <para>A file with a text is fsynced. The <c>peer-runs</c> of an old copy ends with its refusal, which 0.5 ignores, and <c>own-runs</c>
/// with the note of <see cref="StoreOwnership"/>, which 0.6 drops.</para>
/// </remarks>
internal sealed class RunFile(IFileSystem files, string path)
{
    private const ulong Magic = 0x534E555252504653;     // "SFPRRUNS"

    public static MetadataWriter Encode(DirectoryRun[] runs)
    {
        MetadataWriter content = new MetadataWriter().Number(runs.Length);
        foreach (DirectoryRun run in runs)
            content.Guid(run.InstanceId).Number(run.OpenCounter).Number(run.Run).Number(run.LogEnd);
        return content;
    }

    public static DirectoryRun[] Decode(ref MetadataReader reader)
    {
        DirectoryRun[] runs = new DirectoryRun[reader.Count()];
        for (int i = 0; i < runs.Length; i++)
            runs[i] = new(reader.Guid(), reader.Number(), reader.Number(), reader.Number());
        return runs;
    }

    public (DirectoryRun[] Runs, string? Text) Read()
    {
        try
        {
            MetadataReader reader = new(MetadataFile.TryLoad(files, path, Magic) ?? [0]);
            DirectoryRun[] runs = Decode(ref reader);
            return (runs, reader.IsAtEnd ? null : reader.Text());
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or InvalidDataException or ShardForgeException)
        {
            return ([], null);
        }
    }

    /// <returns>False if the disk is full or fails, which is a health problem of its own.</returns>
    public bool TryWrite(DirectoryRun[] runs, string? text = null)
    {
        MetadataWriter content = Encode(runs);
        if (text is not null)
            content.Text(text);
        try
        {
            MetadataFile.Overwrite(files, path, Magic, content.Written);
            if (text is not null)
            {
                using IFile file = files.Open(path, FileOpenMode.ReadWrite);
                file.Flush();
                files.FlushDirectory(Path.GetDirectoryName(path)!);
            }

            return true;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }
}
