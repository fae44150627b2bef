using System.Globalization;
using System.Runtime.InteropServices;

namespace ShardForge.Tests.Simulation;

/// <summary>Which branches of the <see cref="Scope"/> the seeds have taken.</summary>
/// <remarks>Each branch sets its own byte (<see cref="BranchPatch"/>). A worker sends them as bits among its figures.</remarks>
internal static unsafe class Branches
{
    /// <summary>The name of the field through which a patched assembly finds its bytes.</summary>
    public const string Field = "TakenBranches";

    // The file, the line and the method of each branch, with tabs between them. It is empty unless coverage is measured.
    private static string[] s_places = [];
    private static byte* s_taken;

    public static string ListOf(string folder, string assembly) => Path.Combine(folder, assembly + ".branches");

    public static void Load(string folder) => s_places = [.. Probes.Assemblies.SelectMany(each => File.ReadLines(ListOf(folder, each)))];

    /// <summary>Gives the assemblies their bytes. No code of the library may run before.</summary>
    public static void Bind(string folder)
    {
        Load(folder);
        byte* next = s_taken = (byte*)NativeMemory.AllocZeroed((nuint)s_places.Length + 1);
        foreach (string assembly in Probes.Assemblies)
        {
            HookAttribute.Bind(assembly, Field, (nint)next);
            next += File.ReadLines(ListOf(folder, assembly)).Count();
        }
    }

    public static void Reset() => NativeMemory.Clear(s_taken, (nuint)s_places.Length);

    public static string Encode()
    {
        byte[] bits = new byte[(s_places.Length + 7) / 8];
        for (int i = 0; i < s_places.Length; i++)
            bits[i / 8] |= (byte)(s_taken[i] << (i % 8));
        return Convert.ToBase64String(bits);
    }

    /// <summary>Prints the share of each folder, lists the branches that no seed has taken, and returns the total in percent.</summary>
    public static double Summarize(IEnumerable<RunResult> results)
    {
        bool[] isTaken = new bool[s_places.Length];
        foreach (byte[] bits in results.Select(BitsOf))
        {
            for (int i = 0; i < isTaken.Length; i++)
                isTaken[i] |= Has(bits, i);
        }

        Branch[] all = [.. s_places.Select(static place => place.Split('\t'))
            .Select((place, i) => new Branch(place[0], int.Parse(place[1], CultureInfo.InvariantCulture), place[2], isTaken[i]))
            .OrderBy(static each => each.File, StringComparer.Ordinal).ThenBy(static each => each.Line)];
        Console.WriteLine("\n| folder | branches | taken |\n|---|---|---|");
        foreach (IGrouping<string?, Branch> folder in all.GroupBy(static each => Path.GetDirectoryName(each.File), StringComparer.Ordinal))
            Console.WriteLine($"| {folder.Key} | {folder.Count()} | {ShareOf(folder):0} % |");

        string file = Path.Combine(RunOptions.Folder, "branches.txt");
        File.WriteAllLines(file, all.GroupBy(static each => (each.File, each.Method)).Where(static method => ShareOf(method) < 100)
            .Select(static method => $"{method.Key.File}:{method.First().Line} {method.Key.Method}: " + Describe([.. method])));
        Console.WriteLine($"\nThe seeds took {ShareOf(all):0.0} % of {all.Length} branches. The others are in {file}");
        return ShareOf(all);
    }

    /// <summary>Shares out a point for each branch of a file among the runs that have taken it, and returns what each has got.</summary>
    /// <remarks>The branches of one method count ten times.</remarks>
    public static double[] RaritiesOf(RunResult[] results, string file, string method)
    {
        (byte[][] bits, double[] points) = (Array.ConvertAll(results, BitsOf), new double[results.Length]);
        foreach ((int branch, string place) in s_places.Index().Where(each => each.Item.StartsWith(file + '\t', StringComparison.Ordinal)))
        {
            int[] takers = [.. Enumerable.Range(0, bits.Length).Where(run => Has(bits[run], branch))];
            Array.ForEach(takers, run => points[run] += (place.EndsWith(method, StringComparison.Ordinal) ? 10.0 : 1) / takers.Length);
        }

        return points;
    }

    private static byte[] BitsOf(RunResult result) => Convert.FromBase64String(result.Figures.GetValueOrDefault("branches", ""));

    private static bool Has(byte[] bits, int branch) => branch / 8 < bits.Length && (bits[branch / 8] & (1 << (branch % 8))) != 0;

    private static double ShareOf(IEnumerable<Branch> branches) => branches.Average(static each => each.IsTaken ? 100 : 0);

    private static string Describe(Branch[] method)
    {
        Branch[] missed = Array.FindAll(method, static each => !each.IsTaken);
        return missed.Length == method.Length ? $"{missed.Length} missed, it never ran"
            : $"{missed.Length} missed, in the lines {string.Join(' ', missed.Select(static each => each.Line).Distinct())}";
    }

    private sealed record Branch(string File, int Line, string Method, bool IsTaken);
}
