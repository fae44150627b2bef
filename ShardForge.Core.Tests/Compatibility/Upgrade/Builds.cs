using System.Diagnostics;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>The library version that a node runs with, and the version that its program was compiled against.</summary>
internal enum Build
{
    /// <summary>The program and the library of version 0.1.0.</summary>
    Released,

    /// <summary>The current program and library.</summary>
    Present,

    /// <summary>
    /// The program compiled against 0.1.0, run with the current library. This is a user who updates without recompiling.
    /// </summary>
    ReleasedProgram,

    /// <summary>The program and the library of version 0.2.0, which is the first with SQL.</summary>
    SqlRelease,

    /// <summary>The program compiled against 0.2.0, run with the current library.</summary>
    SqlReleaseProgram,

    /// <summary>The program and the library of version 0.3.0.</summary>
    Release03,

    /// <summary>The program compiled against 0.3.0, run with the current library.</summary>
    Release03Program,

    /// <summary>The program and the library of version 0.4.0.</summary>
    Release04,

    /// <summary>The program compiled against 0.4.0, run with the current library.</summary>
    Release04Program,

    /// <summary>The program and the library of version 0.5.0, which is the only release that shares a cluster with today's build.</summary>
    Release05,

    /// <summary>The program compiled against 0.5.0, run with the current library.</summary>
    Release05Program,
}

/// <summary>
/// The builds of the driver. <c>.ci/released</c> makes the released ones in <c>artifacts/released</c>, unless
/// <c>SHARDFORGE_RELEASED</c> names a folder that has them.
/// </summary>
[SetUpFixture]
public sealed class Builds : IDisposable
{
    private const string Driver = "ShardForge.Driver.dll";
    private static readonly Dictionary<Build, string> s_folders = [];
    private readonly string _folder = Directory.CreateTempSubdirectory("shardforge-builds-").FullName;

    /// <summary>The names of the builds of all releases, oldest first.</summary>
    internal static IEnumerable<string> Releases =>
        [nameof(Build.Released), nameof(Build.SqlRelease), nameof(Build.Release03), nameof(Build.Release04), nameof(Build.Release05)];

    /// <summary>Returns the build in which a release's program runs with the current library.</summary>
    internal static Build ProgramOf(Build release) => Enum.Parse<Build>($"{release}Program");

    internal static string Find(Build build) => Path.Combine(s_folders[build], Driver);

    [OneTimeSetUp]
    public async Task BuildAsync()
    {
        string? released = Environment.GetEnvironmentVariable("SHARDFORGE_RELEASED");
        if (string.IsNullOrEmpty(released))
        {
            released = Path.Combine(RepositoryFiles.Root, "artifacts", "released");
            using Process building = Process.Start(Path.Combine(RepositoryFiles.Root, ".ci", "released"), [released]);
            await building.WaitForExitAsync();
            Assert.That(building.ExitCode, Is.Zero, "the released build could not be made; its output says why");
        }

        s_folders[Build.Released] = Path.Combine(released, "0.1.0", "driver");
        s_folders[Build.SqlRelease] = Path.Combine(released, "0.2.0", "driver");
        s_folders[Build.Release03] = Path.Combine(released, "0.3.0", "driver");
        s_folders[Build.Release04] = Path.Combine(released, "0.4.0", "driver");
        s_folders[Build.Release05] = Path.Combine(released, "0.5.0", "driver");
        s_folders[Build.Present] = AppContext.BaseDirectory;
        AddProgram(Build.ReleasedProgram, Build.Released);
        AddProgram(Build.SqlReleaseProgram, Build.SqlRelease);
        AddProgram(Build.Release03Program, Build.Release03);
        AddProgram(Build.Release04Program, Build.Release04);
        AddProgram(Build.Release05Program, Build.Release05);
    }

    [OneTimeTearDown]
    public void Dispose()
    {
        if (Directory.Exists(_folder))
            Directory.Delete(_folder, recursive: true);
    }

    private void AddProgram(Build program, Build release)
    {
        s_folders[program] = Path.Combine(_folder, program.ToString());
        CopyFolder(AppContext.BaseDirectory, s_folders[program]);
        File.Copy(Find(release), Find(program), overwrite: true);
    }

    private static void CopyFolder(string from, string to)
    {
        foreach (string file in Directory.GetFiles(from, "*", SearchOption.AllDirectories))
        {
            string copy = Path.Combine(to, Path.GetRelativePath(from, file));
            Directory.CreateDirectory(Path.GetDirectoryName(copy)!);
            File.Copy(file, copy);
        }
    }
}
