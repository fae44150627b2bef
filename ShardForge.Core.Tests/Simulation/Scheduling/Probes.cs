namespace ShardForge.Tests.Simulation;

/// <summary>The places (sites) at which a thread can be held up or struck, and which of them a run has reached.</summary>
/// <remarks>
/// The patcher gives each method of the protocol a probe. Faults choose among the sites evenly, so a rare step is hit as often as a common
/// one, and nobody has to list the steps that matter.
/// </remarks>
internal static class Probes
{
    /// <summary>The site just after any reading of the monotonic clock.</summary>
    public const int Clock = 0;

    /// <summary>The site just before any fsync or change of a directory.</summary>
    public const int Disk = 1;

    /// <summary>The sites around each static constructor.</summary>
    public const int InitializerBegins = 2, InitializerEnds = 3;

    /// <summary>The start of the names of sites that only tell whether a run has reached the code of a known bug.</summary>
    public const string BugPrefix = "bug ";

    private const int SitesPerAssembly = 8_192, PassesPerEventMax = 20_000_000, PassesPerSlice = 5_000, RareBelow = 8;

    private static readonly string[] s_assemblies =
        ["ShardForge.Core.Cluster", "ShardForge.Core.Sql.Foundation", "ShardForge.Core.Sql", "ShardForge.Core", "ShardForge.Core.Storage"];

    private static readonly long[] s_counts = new long[(s_assemblies.Length + 1) * SitesPerAssembly], s_acts = new long[s_counts.Length];
    private static readonly Action<int>?[] s_traps = new Action<int>?[s_counts.Length];
    private static readonly bool[] s_isFsync = new bool[s_counts.Length];
    private static int s_initializers, s_passes, s_lastFsync;
    private static long s_event;        // the one whose passes are counted

    /// <summary>The assemblies of the library.</summary>
    public static IReadOnlyList<string> Assemblies => s_assemblies;

    /// <summary>The site of the mutant that is switched on, or null.</summary>
    public static int? Mutant { get; set; }

    public static IReadOnlyList<string> Namespaces { get; } =
    [
        "Backup", "Consensus", "Metadata", "Node", "Replication", "Routing", "Transactions", "Sql.Rows.Leases", "Sql.Rows.Locks",
        "Sql.Rows.Sequences", "Sql.Rows.Transactions", "Sql.Ddl.SchemaChanges",
    ];

    /// <summary>The name of each site, without the root namespace. It is empty until <see cref="Load"/>.</summary>
    public static SortedDictionary<int, string> Names { get; } = [];

    /// <summary>The site of each mutant, and of each switch and hook of <see cref="KnownBugs"/>. No fault is aimed at these.</summary>
    public static Dictionary<string, int> BugSites { get; } = [];

    public static IEnumerable<int> Reached => Names.Keys.Concat(BugSites.Values).Where(static site => s_counts[site] > 0);

    /// <summary>How often this run has passed any probe.</summary>
    public static long Passes => Names.Keys.Sum(static site => s_counts[site]);

    /// <summary>The sites that this run has hardly passed so far, such as those of recovery and of the handling of errors.</summary>
    public static int[] Rare => [.. Names.Keys.Where(static site => s_counts[site] < RareBelow)];

    /// <summary>How often each mutant would have changed what its statement does. Those with no such pass are left out.</summary>
    public static IEnumerable<(int Site, long Count)> Acts =>
        BugSites.Values.Where(static site => s_acts[site] > 0).Select(static site => (site, s_acts[site]));

    /// <summary>Whether a static constructor is running. Only the first seed of a process runs it, so it must not affect the run.</summary>
    public static bool IsInitializing => s_initializers > 0;

    public static bool Covers(string type) => Namespaces.Any(each => type.StartsWith($"ShardForge.{each}.", StringComparison.Ordinal));

    public static int? FirstSiteOf(string assembly) =>
        Array.IndexOf(s_assemblies, assembly) is >= 0 and int i ? (i + 1) * SitesPerAssembly : null;

    public static string ListOf(string folder, string assembly) => Path.Combine(folder, assembly + ".probes");

    public static void Load(string folder)
    {
        (Names[Clock], Names[Disk]) = ("a reading of the clock", "a change on the disk");
        foreach (string assembly in s_assemblies)
        {
            int site = FirstSiteOf(assembly)!.Value;
            foreach (string name in File.ReadLines(ListOf(folder, assembly)))
            {
                s_isFsync[site] = name.StartsWith(BugPrefix + "fsync-", StringComparison.Ordinal);
                if (name.StartsWith(BugPrefix, StringComparison.Ordinal))
                    BugSites[name[BugPrefix.Length..]] = site++;
                else
                    Names[site++] = name;
            }
        }
    }

    public static unsafe void Bind()
    {
        foreach (string assembly in s_assemblies)
        {
            HookAttribute.Bind(assembly, nameof(Pass), (nint)(delegate*<int, void>)&Pass);
            HookAttribute.Bind(assembly, nameof(Mutates), (nint)(delegate*<bool, int, bool>)&Mutates);
        }
    }

    public static void Reset()
    {
        Array.Clear(s_counts);
        Array.Clear(s_acts);
        Array.Clear(s_traps);
    }

    public static void Pass(int site)
    {
        s_counts[site] += IsInitializing ? 0 : 1;
        (s_event, s_passes) = (Scheduler.EventCount, s_event == Scheduler.EventCount ? s_passes + 1 : 0);
        if (s_passes == PassesPerEventMax)
            Report.Fail($"A thread of {Scheduler.Current.Process.Name} spins without ever waiting.\n{Environment.StackTrace}");
        if (s_passes == PassesPerSlice)
            SuiteRun.EndTimeSlice();
        if (site is InitializerBegins or InitializerEnds)
            s_initializers += site == InitializerBegins ? 1 : -1;
        else if (s_traps[site] is { } trap && RuntimeInternals.IsSimulated && !IsInitializing)
            trap(site);
    }

    public static bool Mutates(bool acts, int site)
    {
        s_counts[site]++;
        if (s_isFsync[site])
            s_lastFsync = site;
        else
            s_acts[site] += acts ? 1 : 0;
        return acts && site == Mutant;
    }

    /// <summary>Notes an fsync. A mutant that drops it would act only if it makes something durable.</summary>
    public static void NoteFsync(bool hasEffect)
    {
        s_acts[s_lastFsync] += hasEffect ? 1 : 0;
        s_lastFsync = 0;
    }

    /// <summary>Makes every thread that passes one of the sites call an action, until the result is disposed.</summary>
    public static IDisposable Trap(int[] sites, Action<int> action)
    {
        foreach (int site in sites)
            s_traps[site] += action;
        return new Undo(() =>
        {
            foreach (int site in sites)
                s_traps[site] -= action;
        });
    }
}

/// <summary>Runs an action when it is disposed.</summary>
internal sealed class Undo(Action action) : IDisposable
{
    public void Dispose() => action();
}
