using System.Collections.Concurrent;
using System.Globalization;
using NUnit.Framework;

// Each test has a worker, which is a process that compiles the library for itself.
[assembly: LevelOfParallelism(2)]

namespace ShardForge.Tests.Simulation;

/// <summary>Lets <c>dotnet test</c> run each test of the category <c>Simulated</c> in virtual time, with the limits of its costs.</summary>
[Parallelizable(ParallelScope.Children)]
public sealed class VirtualTimeTests
{
    // Loading the tests removes the variable.
    private static readonly int s_seed;

    private readonly ConcurrentBag<Worker> _idle = [];
    private Campaigns _campaigns = null!;

    [System.Diagnostics.CodeAnalysis.SuppressMessage("Performance", "CA1810", Justification = "An initializer could run too late.")]
    static VirtualTimeTests() => s_seed = Environment.GetEnvironmentVariable("SHARDFORGE_SEED") is { Length: > 0 } seed
        ? int.Parse(seed, CultureInfo.InvariantCulture) : 1;

    private static IEnumerable<TestCaseData> Cases => !PrivateRuntime.IsSupported ? [] :
        from each in SuiteTests.All
        where SuiteTests.HasCategory(each.Value, "Simulated")
        select new TestCaseData(each.Key).SetArgDisplayNames(each.Key)
            .SetCategory(SuiteTests.HasCategory(each.Value, "Slow") ? "Slow" : "Quick");

    [OneTimeSetUp]
    public void Prepare()
    {
        Assume.That(PrivateRuntime.IsSupported, "The simulation needs Linux on x64, so the tests run on the real clock.");
        PrivateRuntime.Prepare(new(NotesBranches: false, []));
        _campaigns = new(jobs: 1, journal: null, coverageMin: null, recordsCosts: false);
    }

    [OneTimeTearDown]
    public void EndWorkers()
    {
        while (_idle.TryTake(out Worker? worker))
            worker.Dispose();
    }

    [TestCaseSource(nameof(Cases))]
    public void Passes(string test)
    {
        Worker worker = _idle.TryTake(out Worker? idle) ? idle : new();
        try
        {
            RunResult result = _campaigns.RunAndExplain(worker, new() { Seed = s_seed, Test = test });
            if (result.Problem is not null)
                Assert.Fail(result.ToString().Trim());
            if (result.Number("skipped") > 0)
                Assert.Inconclusive(result.ToString());
        }
        finally
        {
            _idle.Add(worker);
        }
    }
}
