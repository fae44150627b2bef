using System.Text.RegularExpressions;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Architecture;

/// <summary>An exception at the top of a thread or a timer's callback would end the application's process.</summary>
public sealed partial class GuardedStartTests
{
    [Test]
    public void Threads_and_timers_start_through_LastResort()
    {
        string root = Path.Combine(RepositoryFiles.Root, "ShardForge.Core");
        IEnumerable<string> direct = Directory.EnumerateFiles(root, "*.cs", SearchOption.AllDirectories)
            .Select(file => Path.GetRelativePath(root, file))
            .Where(static file => !file.Split(Path.DirectorySeparatorChar).Any(static part => part is "Extensions" or "Testing" or "obj"))
            .Where(file => DirectStart().IsMatch(File.ReadAllText(Path.Combine(root, file))));
        Assert.That(direct.Select(Path.GetFileName), Is.Empty);
    }

    [GeneratedRegex(
        @"new (Thread|Timer)\(|\b(Thread|Timer) \w+ = new\(|[tT]imeProvider(\.System)?\.CreateTimer\(", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex DirectStart();
}
