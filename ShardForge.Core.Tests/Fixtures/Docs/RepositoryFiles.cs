namespace ShardForge.Tests.Docs;

/// <summary>Where the repository is that these tests were built in.</summary>
internal static class RepositoryFiles
{
    public static string Root { get; } = FindRoot();

    /// <summary>README.md and all pages below docs/, relative to <see cref="Root"/>.</summary>
    public static IEnumerable<string> Pages => Directory.EnumerateFiles(Path.Combine(Root, "docs"), "*.md", SearchOption.AllDirectories)
        .Select(static path => Path.GetRelativePath(Root, path)).Append("README.md").Order(StringComparer.Ordinal);

    private static string FindRoot()
    {
        DirectoryInfo? folder = new(AppContext.BaseDirectory);
        while (folder is not null && !File.Exists(Path.Combine(folder.FullName, "ShardForge.Core.sln")))
            folder = folder.Parent;
        return folder?.FullName ?? throw new InvalidOperationException($"No ShardForge.Core.sln above {AppContext.BaseDirectory}.");
    }
}
