using ShardForge.Sql;
using ShardForge.Sql.Types.Collating;
using ShardForge.Tests.Sql.Definitions;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql;

/// <summary>A file of SQL statements with the answers of a real PostgreSQL. It is one session, from its first line to its last.</summary>
/// <param name="Name">The path below this folder, such as <c>Execution/Joins.txt</c>.</param>
public sealed record GoldenFile(string Name)
{
    private static readonly string s_root = Path.Combine(AppContext.BaseDirectory, "Sql");

    /// <summary>All such files. The parser's files hold syntax trees, and the sqllogictest file has a format of its own.</summary>
    public static IReadOnlyList<GoldenFile> All { get; } =
    [
        .. from path in Directory.GetFiles(s_root, "*.txt", SearchOption.AllDirectories).Order(StringComparer.Ordinal)
           let file = new GoldenFile(Path.GetRelativePath(s_root, path).Replace('\\', '/'))
           where file.Folder != "Language" && file.Name != "Planning/Logic.txt" && File.ReadLines(path).Contains("----")
           select file,
    ];

    public string Folder => Name.Split('/')[0];

    /// <summary>Whether errors come with the names of their objects and their detail, as <see cref="DefinitionAnswers"/> has them.</summary>
    public bool HasDetails => Folder is "Definitions" or "Objects" or "Security" or "Text";

    /// <summary>Runs the statements through <paramref name="answerAsync"/>, and fails the test if any answer differs.</summary>
    public async Task CheckAsync(Func<string, Task<string>> answerAsync, string hint)
    {
        if ((await File.ReadAllTextAsync(Path.Combine(s_root, Name))).Contains("provider = icu", StringComparison.Ordinal))
            Assume.That(Icu.Instance, Is.Not.Null, "The host has no ICU (Debian: the package libicu72).");
        List<string> wrong = [];
        foreach ((string input, string expected) in GoldenCases.Read(Path.Combine(s_root, Name)))
        {
            if ((await answerAsync(input)).TrimEnd('\n') is var actual && actual != expected)
                wrong.Add($"{input}\nexpected\n{expected}\nactual\n{actual}\n");
        }

        Assert.That(wrong, Is.Empty, hint);
    }

    /// <summary>Runs a statement, and writes its answer in this file's style.</summary>
    public async Task<string> AnswerAsync(ShardForgeConnection connection, string text) =>
        Shorten(HasDetails ? await DefinitionAnswers.AnswerAsync(connection, text) : await SqlAnswers.AnswerAsync(connection, text));

    /// <summary>Removes the detail from errors about privileges, because its wording is PostgreSQL's own.</summary>
    public string Shorten(string answer) =>
        Folder == "Security" && answer.StartsWith("ERROR", StringComparison.Ordinal) ? answer.Split('\n')[0] : answer;

    public override string ToString() => Name;
}
