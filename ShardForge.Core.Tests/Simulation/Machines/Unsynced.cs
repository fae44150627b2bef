using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>Tells what a power cut at this moment could take from a volume. Asking is no operation of that volume.</summary>
internal sealed class Unsynced(FaultyFileSystem files)
{
    /// <summary>The files as a running program sees them.</summary>
    public IFileSystem Visible => InnerOf(files);

    private List<NameChange> Changes => ChangesOf(JournalOf(files));

    public static FaultyContent? ContentOf(IFile file) => file.Beneath() is FaultyFile stored ? ContentOf(stored) : null;

    public static long DurableLengthOf(FaultyContent content) => DurableLength(content);

    public static bool IsPending(NameJournal journal, string directory) =>
        ChangesOf(journal).Exists(change => change.Pending.Contains(directory));

    public void Commit() => Array.ForEach([.. Changes.SelectMany(static each => each.Pending).Distinct()], JournalOf(files).Flush);

    /// <summary>Returns a file that is open or has unsynced bytes, or null.</summary>
    public FaultyContent? Find(string path) => ContentsOf(files).GetValueOrDefault(path);

    public bool HasBytes(string path) => Find(path) is { HasUnflushed: true };

    /// <summary>Whether a name was added, removed or given to another file since its directory was fsynced.</summary>
    public bool HasChange(string path) => Changes.Exists(change => IsOf(change, path));

    /// <summary>Whether a name can be gone. That of a file which has replaced another cannot.</summary>
    public bool MayVanish(string path) => Changes.Exists(change => IsOf(change, path) && change.Old is null);

    /// <summary>Returns a directory, or one of its parents, that can be gone, or null.</summary>
    public string? FindVanishing(string? directory) => directory is null || Changes.Count == 0 ? null
        : MayVanish(directory) ? directory : FindVanishing(Path.GetDirectoryName(directory));

    /// <summary>Returns a path, or one of its parents, that can be gone because of one of some changes, or null.</summary>
    public string? FindVanishing(string? path, NameChange[] among) => path is null ? null
        : Array.Exists(among, change => change.Old is null && IsOf(change, path) && Changes.Contains(change)) ? path
        : FindVanishing(Path.GetDirectoryName(path), among);

    public NameChange[] ListChanges() => [.. Changes];

    /// <summary>Returns a deleted entry of a directory that can come back, or null.</summary>
    public string? FindReturning(string directory) =>
        Changes.Find(change => change is { Old: not null, HasNew: false, Group: 0 } && change.Pending.Contains(directory))?.Path;

    /// <summary>Names the last change that an fsync of a directory would make durable, without its numbers, or returns null.</summary>
    public string? DescribePending(string directory) => Changes.FindLast(change => change.Pending.Contains(directory)) is { } last
        ? string.Concat((last.NewPath ?? last.Path).Where(static each => !char.IsAsciiDigit(each))) : null;

    // A change has the path of its own time, and the present paths of the directories that it waits for.
    private static bool IsOf(NameChange change, string path) => change.NewPath == path
        || (Path.GetFileName(change.Path.AsSpan()).SequenceEqual(Path.GetFileName(path.AsSpan()))
            && change.Pending.Contains(Path.GetDirectoryName(path) ?? ""));

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_inner")]
    private static extern ref IFileSystem InnerOf(FaultyFileSystem files);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_journal")]
    private static extern ref NameJournal JournalOf(FaultyFileSystem files);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_contents")]
    private static extern ref Dictionary<string, FaultyContent> ContentsOf(FaultyFileSystem files);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_changes")]
    private static extern ref List<NameChange> ChangesOf(NameJournal journal);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<content>P")]
    private static extern ref FaultyContent? ContentOf(FaultyFile file);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_durableLength")]
    private static extern ref long DurableLength(FaultyContent content);
}
