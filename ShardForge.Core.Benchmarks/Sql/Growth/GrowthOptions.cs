using System.Globalization;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>The options of the benchmarks of growth, each written as <c>--name=value</c>.</summary>
internal sealed class GrowthOptions(string[] args)
{
    public const long Megabyte = 1_000_000, Mebibyte = 1 << 20;

    public int Number(string name, int usual) => Text(name) is { } text ? int.Parse(text, CultureInfo.InvariantCulture) : usual;

    public bool Wants(string part) => Text("only")?.Split(',').Contains(part) != false;

    /// <summary>Says so if an option is unknown, or if the temporary folder has too little room.</summary>
    public bool AreSound(long diskBytes, params string[] names)
    {
        // What an earlier run has left in the folder is part of what this one needs.
        DirectoryInfo? kept = names.Contains("folder") && Text("folder") is { } path ? Directory.CreateDirectory(path) : null;
        string folder = kept?.FullName ?? Path.GetTempPath();
        long free = new DriveInfo(folder).AvailableFreeSpace
            + (kept?.EnumerateFiles("*", SearchOption.AllDirectories).Sum(static file => file.Length) ?? 0);
        if (Array.Find(args, arg => !names.Any(name => arg.StartsWith($"--{name}=", StringComparison.Ordinal))) is { } unknown)
            Console.Error.WriteLine($"{unknown} is not an option. The options are --{string.Join("=..., --", names)}=...");
        else if (free < diskBytes)
            Console.Error.WriteLine($"This needs {diskBytes / 1e9:N1} GB in {folder}, which has {free / 1e9:N1} GB free. "
                + "Choose fewer megabytes, or set TMPDIR to a larger volume. Nothing was started.");
        else
            return true;
        return false;
    }

    public string? Text(string name) =>
        Array.Find(args, arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal))?[(name.Length + 3)..];
}
