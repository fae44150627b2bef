using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A version of the library, with the driver that runs it as a node.</summary>
/// <param name="Version">A version of <c>.ci/releases</c>, or "present".</param>
internal readonly record struct Build(string Version)
{
    private const string Driver = "ShardForge.Driver.dll";

    // Each line has a version, its commit and its feature level.
    private static readonly string[][] s_releases = [.. File.ReadLines(Path.Combine(RepositoryFiles.Root, ".ci", "releases"))
        .Where(static line => !line.StartsWith('#')).Select(static line => line.Split(' '))];

    public static Build Present => new("present");

    /// <summary>The newest release, which is the only one that shares a cluster with <see cref="Present"/>.</summary>
    public static Build Previous => new(s_releases[^1][0]);

    /// <summary>The build of a rollback: the newest release, or today's again in a run that has only the stored data.</summary>
    public static Build Rollback => Folder == "none" ? Present : Previous;

    /// <summary>The versions of all releases, oldest first.</summary>
    public static IEnumerable<string> Releases => s_releases.Select(static release => release[0]);

    /// <summary>The folder in which <c>.ci/released</c> has built releases, or "none".</summary>
    public static string Folder => Environment.GetEnvironmentVariable("SHARDFORGE_RELEASED") is { Length: > 0 } folder ? folder
        : Path.Combine(RepositoryFiles.Root, "artifacts", "released");

    public string DriverFile =>
        this == Present ? Path.Combine(AppContext.BaseDirectory, Driver) : Path.Combine(Folder, Version, "driver", Driver);

    public bool IsAtLeast(string version) => this == Present || System.Version.Parse(Version) >= System.Version.Parse(version);

    public override string ToString() => Version;
}
