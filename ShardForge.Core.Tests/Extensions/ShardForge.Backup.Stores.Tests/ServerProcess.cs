using System.Diagnostics;
using System.Text.RegularExpressions;

namespace ShardForge.Tests.ObjectStores;

/// <summary>A server that runs beside the tests, on a free port of 127.0.0.1, and ends with them.</summary>
internal sealed partial class ServerProcess : IDisposable
{
    private static readonly TimeSpan s_startLimit = TimeSpan.FromMinutes(1);

    private readonly Process _process;

    // A server whose output nobody reads stops when the pipe is full.
    private readonly Task _output;

    private ServerProcess(Process process, Uri address)
    {
        (_process, Address) = (process, address);
        _output = process.StandardOutput.BaseStream.CopyToAsync(Stream.Null);
    }

    public Uri Address { get; }

    public static async Task<ServerProcess> StartAsync(params string[] arguments)
    {
        ProcessStartInfo start = new("node", arguments) { RedirectStandardOutput = true, UseShellExecute = false };
        Process process = Process.Start(start)!;
        try
        {
            return new ServerProcess(process, await ReadAddressAsync(process.StandardOutput));
        }
        catch
        {
            process.Kill();
            throw;
        }
    }

    public void Dispose()
    {
        _process.Kill(entireProcessTree: true);
        _process.WaitForExit();
        _output.Wait();
        _process.Dispose();
    }

    private static async Task<Uri> ReadAddressAsync(StreamReader output)
    {
        using CancellationTokenSource limit = new(s_startLimit);
        while (await output.ReadLineAsync(limit.Token) is { } line)
        {
            // Some servers first print the requested port, which is 0.
            if (Listening().Match(line) is { Success: true } found)
                return new Uri($"http://{found.Value}");
        }

        throw new InvalidOperationException("The server ended before it was ready.");
    }

    [GeneratedRegex(@"127\.0\.0\.1:[1-9]\d*", RegexOptions.CultureInvariant)]
    private static partial Regex Listening();
}
