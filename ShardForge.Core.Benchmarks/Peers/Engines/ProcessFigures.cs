using System.Globalization;

namespace ShardForge.Benchmarks.Peers.Engines;

/// <summary>Reads this process's memory and I/O counters from Linux's /proc.</summary>
internal static class ProcessFigures
{
    /// <summary>The peak resident set size, in bytes.</summary>
    public static long PeakMemory => Read("/proc/self/status", "VmHWM:") * 1024;

    /// <summary>The number of bytes passed to write system calls.</summary>
    public static long BytesWritten => Read("/proc/self/io", "wchar:");

    /// <summary>Resets the peak resident set size to the current one.</summary>
    public static void ResetPeakMemory()
    {
        try
        {
            File.WriteAllText("/proc/self/clear_refs", "5");
        }
        catch (IOException)
        {
            // Without a reset, the peak covers the whole life of the process.
            return;
        }
    }

    public static long DirectoryBytes(string directory) =>
        new DirectoryInfo(directory).EnumerateFiles("*", SearchOption.AllDirectories).Sum(file => file.Length);

    private static long Read(string path, string name)
    {
        foreach (string line in File.ReadLines(path))
        {
            if (line.StartsWith(name, StringComparison.Ordinal))
                return long.Parse(line.AsSpan(name.Length).Trim().ToString().Split(' ')[0], CultureInfo.InvariantCulture);
        }

        return 0;
    }
}
