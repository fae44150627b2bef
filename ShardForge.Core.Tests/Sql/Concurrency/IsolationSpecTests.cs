using System.Diagnostics;
using System.Text.RegularExpressions;
using Npgsql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Runs PostgreSQL's isolation specs with its <c>isolationtester</c>, each on a new cluster.</summary>
/// <remarks>
/// <c>SHARDFORGE_ISOLATION</c> names the folder <c>src/test/isolation</c> of PostgreSQL's source; the other variables are listed in
/// <c>docs/internals/histories.md</c>. A spec may differ only if <c>IsolationSpecs.txt</c> gives the reason.
/// </remarks>
public sealed partial class IsolationSpecTests
{
    private const string Matches = "matches", Refused = "refused in setup", Differs = "differs";

    [Test]
    public async Task Isolation_specs_give_the_output_of_PostgreSQL()
    {
        if (TestSettings.Text("SHARDFORGE_ISOLATION") is not { } folder)
        {
            Assert.Ignore("SHARDFORGE_ISOLATION does not name the folder src/test/isolation of PostgreSQL's source.");
            return;
        }

        string results = Directory.CreateDirectory(TestSettings.Text("SHARDFORGE_ISOLATION_RESULTS")
            ?? Path.Combine(TestContext.CurrentContext.WorkDirectory, "isolation-results")).FullName;
        string filter = TestSettings.Text("SHARDFORGE_SPECS") ?? "", summary = Path.Combine(results, "summary.txt");
        string[] specs = [.. Directory.GetFiles(Path.Combine(folder, "specs"), "*.spec")
            .Select(static path => Path.GetFileNameWithoutExtension(path))
            .Where(spec => Regex.IsMatch(spec, filter, RegexOptions.None, TimeSpan.FromSeconds(10))).Order(StringComparer.Ordinal)];
        Assert.That(specs, Is.Not.Empty, "No spec has such a name.");
        Dictionary<string, string> reasons = File.ReadLines(Path.Combine(AppContext.BaseDirectory, "Sql/Concurrency/IsolationSpecs.txt"))
            .Where(static line => line.Length > 0 && line[0] != '#').Select(static line => line.Split(": ", 2))
            .ToDictionary(static parts => parts[0], static parts => parts[1]);

        File.Delete(summary);
        Dictionary<string, string> verdicts = [];
        foreach (string spec in specs)
        {
            (verdicts[spec], string detail) = await JudgeAsync(folder, spec, await RunSpecAsync(folder, spec), results);
            Report($"{spec}: {verdicts[spec]}{(verdicts[spec] == Matches ? "" : $": {reasons.GetValueOrDefault(spec, detail)}")}");
        }

        Report($"{specs.Length} specs: {string.Join(' ', verdicts.Values.CountBy(static verdict => verdict))}. The diffs: {results}.");
        Assert.That(specs.Where(spec => verdicts[spec] == Differs && !reasons.ContainsKey(spec)), Is.Empty, "No reason is given.");

        void Report(string line)
        {
            TestContext.Out.WriteLine(line);
            File.AppendAllLines(summary, [line]);
        }
    }

    private static async Task<string> RunSpecAsync(string folder, string spec)
    {
        const string Installed = "/usr/lib/postgresql";
        string tester = Directory.GetDirectories(Installed).OrderDescending(StringComparer.Ordinal)
            .Select(static version => Path.Combine(version, "lib/pgxs/src/test/isolation/isolationtester")).FirstOrDefault(File.Exists)
            ?? throw new FileNotFoundException($"There is no isolationtester under {Installed} (Debian: the package postgresql-client).");
        await using ShardForgeTestCluster? cluster = TestSettings.ExternalServers.Length > 0
            ? null : await TestSettings.StartHealthyClusterAsync(TestSettings.Number("SHARDFORGE_NODES", 1));
        NpgsqlConnectionStringBuilder server = new((cluster?.ConnectionStrings() ?? TestSettings.ExternalServers)[0]);

        // The shell joins the two streams, because the expected output has them in the order in which they were written.
        ProcessStartInfo start = new("/bin/sh", ["-c", "exec \"$0\" \"$1\" < \"$2\" 2>&1", tester,
            $"host={server.Host} port={server.Port} user={server.Username} dbname={server.Database}",
            Path.Combine(folder, "specs", $"{spec}.spec")])
        {
            RedirectStandardOutput = true,
            UseShellExecute = false,
            Environment =
            {
                // These are the settings under which pg_regress made the expected output.
                ["PGAPPNAME"] = $"isolation/{spec}",
                ["PGDATESTYLE"] = "Postgres, MDY",
                ["PGTZ"] = "America/Los_Angeles",
                ["LC_MESSAGES"] = "C",
            },
        };
        using Process process = Process.Start(start)!;
        Task<string> output = process.StandardOutput.ReadToEndAsync();
        int seconds = TestSettings.Number("SHARDFORGE_SPEC_SECONDS", 120);
        try
        {
            return await output.WaitAsync(TimeSpan.FromSeconds(seconds));
        }
        catch (TimeoutException)
        {
            process.Kill();
            return $"{await output}\nThe spec was stopped after {seconds} s.\n";
        }
    }

    /// <summary>Compares the output with each expected one (<c>name.out</c>, <c>name_1.out</c>), and keeps the shortest diff.</summary>
    private static async Task<(string Verdict, string Detail)> JudgeAsync(string folder, string spec, string output, string results)
    {
        string outputPath = Path.Combine(results, $"{spec}.out"), diffPath = Path.Combine(results, $"{spec}.diff");
        await File.WriteAllTextAsync(outputPath, output);
        File.Delete(diffPath);
        List<string> diffs = [];
        string expected = Path.Combine(folder, "expected");
        foreach (string path in Directory.GetFiles(expected, $"{spec}_?.out").Append(Path.Combine(expected, $"{spec}.out")))
        {
            ProcessStartInfo start = new("diff", ["-U8", path, outputPath]) { RedirectStandardOutput = true, UseShellExecute = false };
            using Process diff = Process.Start(start)!;
            diffs.Add(await diff.StandardOutput.ReadToEndAsync());
            await diff.WaitForExitAsync();
            if (diff.ExitCode == 0)
                return (Matches, "");
        }

        string shortest = diffs.MinBy(static diff => diff.Length)!;
        await File.WriteAllTextAsync(diffPath, shortest);

        // A setup that fails after the first permutation was not refused: something was left behind.
        if (SetupFailure().Match(output) is { Success: true } failure && output.AsSpan(0, failure.Index).Count("starting permutation") <= 1)
            return (Refused, failure.Groups["error"].Value);
        string[] changed = [.. shortest.Split('\n').Skip(2).Where(static line => line.StartsWith('+') || line.StartsWith('-'))];
        return (Differs, output.EndsWith(" s.\n", StringComparison.Ordinal) ? "it did not end in time"
            : $"{changed.Length} lines, first {Array.Find(changed, static line => line[0] == '+') ?? changed.FirstOrDefault()}");
    }

    [GeneratedRegex(@"^setup (of session \S+ )?failed: (?<error>.*)", RegexOptions.Multiline | RegexOptions.ExplicitCapture, 10_000)]
    private static partial Regex SetupFailure();
}
