using System.Buffers.Binary;
using System.Text;
using ShardForge.Common;
using ShardForge.Metadata.Formats;

namespace ShardForge.Admin.Encryption;

/// <summary>The file <c>keys</c>, which has a node's data keys, each wrapped by the host's key (R262).</summary>
/// <remarks><code>
/// content | plain files allowed 1 | count | key | key | ... |        oldest first, in a <see cref="MetadataFile"/> that is not sealed
/// key     | id | name of the host's key | wrapped key |
/// </code></remarks>
internal sealed record KeyFile(IReadOnlyList<KeyFile.Entry> Entries, bool AllowsPlain)
{
    public const string Name = "keys";

    private const ulong Magic = 0x5359454B54444653;         // "SFDTKEYS"

    /// <summary>
    /// Whether the directory has such a file. In a directory that is shared with the application, the name may be the user's.
    /// </summary>
    public static bool Exists(IFileSystem stored, string directory)
    {
        string path = Path.Combine(directory, Name);
        if (!stored.FileExists(path))
            return false;
        try
        {
            using IFile file = stored.Open(path, FileOpenMode.Read);
            Span<byte> magic = stackalloc byte[sizeof(ulong)];
            return file.Read(magic, 0) == magic.Length && BinaryPrimitives.ReadUInt64LittleEndian(magic) == Magic;
        }
        catch (UnauthorizedAccessException)
        {
            return false;
        }
    }

    /// <summary>Reads the file, or returns null if there is none.</summary>
    /// <exception cref="CorruptionException">The file is corrupt.</exception>
    public static KeyFile? Read(IFileSystem stored, string directory)
    {
        if (MetadataFile.TryLoad(stored, Path.Combine(directory, Name), Magic) is not { } content)
            return null;
        MetadataReader reader = new(content);
        bool allowsPlain = reader.Number() != 0;
        Entry[] entries = new Entry[reader.Count()];
        for (int i = 0; i < entries.Length; i++)
            entries[i] = new(reader.Number(), Encoding.UTF8.GetString(reader.Bytes()), Convert.ToBase64String(reader.Bytes()));
        return new(entries, allowsPlain);
    }

    public static bool AreSame(KeyFile? left, KeyFile? right) =>
        left?.AllowsPlain == right?.AllowsPlain && (left?.Entries ?? []).SequenceEqual(right?.Entries ?? []);

    /// <summary>Replaces the file, and blocks until that is durable.</summary>
    public void Write(IFileSystem stored, string directory)
    {
        MetadataWriter content = new MetadataWriter().Number(AllowsPlain ? 1 : 0).Number(Entries.Count);
        foreach (Entry entry in Entries)
            content.Number(entry.Id).Bytes(Encoding.UTF8.GetBytes(entry.WrappedBy)).Bytes(Convert.FromBase64String(entry.Wrapped));
        MetadataFile.Save(stored, Path.Combine(directory, Name), Magic, content.Written);
    }

    /// <summary>A wrapped data key. Its bytes are in Base64, so that entries compare by value.</summary>
    internal sealed record Entry(ulong Id, string WrappedBy, string Wrapped);
}
