using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;

namespace ShardForge.Tests.ObjectStores;

/// <summary>SeaweedFS with its S3 gateway, in one process that listens only on 127.0.0.1 and ends with the tests.</summary>
internal sealed class SeaweedServer : IDisposable
{
    private const int LinesKept = 30;
    private const string AdminKey = "admin";

    private static readonly string[] s_services = ["master", "volume", "filer", "s3"];

    private readonly ConcurrentQueue<string> _lastLines = new();
    private readonly int _firstPort = FindPorts(2 * s_services.Length);
    private readonly Process _process;

    /// <summary>Starts the server. It is ready after <see cref="CreateBucketAsync"/>.</summary>
    public SeaweedServer(string program, string directory)
    {
        // An administrator's write would create a missing bucket, which S3 does not do. So the tests have an identity of their own.
        File.WriteAllText(Path.Combine(directory, "s3.json"), $$"""
            { "identities": [
                { "name": "admin", "actions": ["Admin"],
                  "credentials": [{ "accessKey": "{{AdminKey}}", "secretKey": "{{Servers.S3Secret}}" }] },
                { "name": "tests", "actions": ["Read", "Write", "List"],
                  "credentials": [{ "accessKey": "{{Servers.S3Key}}", "secretKey": "{{Servers.S3Secret}}" }] }] }
            """);
        ProcessStartInfo start = new(program,
        [
            "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
            "-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock",
            "-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0",
            .. s_services.Select(service => $"-{service}.port={PortOf(service)}"),
            .. s_services.Select(service => $"-{service}.port.grpc={PortOf(service) + 1}"),
        ])
        {
            WorkingDirectory = directory,
            UseShellExecute = false,
            RedirectStandardError = true,
        };

        // The server gets no proxy, credentials or settings from the environment, and writes its logs into its own directory.
        start.Environment.Clear();
        start.Environment["HOME"] = start.Environment["TMPDIR"] = directory;
        _process = Process.Start(start)!;
        _process.ErrorDataReceived += (_, line) => Keep(line.Data);
        _process.BeginErrorReadLine();
    }

    public Uri Address => new($"http://127.0.0.1:{PortOf("s3")}");

    /// <summary>Waits until the server has created the bucket and has stored an object in it.</summary>
    public async Task CreateBucketAsync()
    {
        AmazonS3Config config =
            new() { ServiceURL = Address.ToString(), AuthenticationRegion = "us-east-1", ForcePathStyle = true, MaxErrorRetry = 0 };
        using AmazonS3Client client = new(new BasicAWSCredentials(AdminKey, Servers.S3Secret), config);
        for (long begun = Stopwatch.GetTimestamp(); ; await Task.Delay(200))
        {
            try
            {
                if ((await client.ListBucketsAsync()).Buckets is null or [])
                    await client.PutBucketAsync(Servers.Bucket);
                await client.PutObjectAsync(new PutObjectRequest { BucketName = Servers.Bucket, Key = "ready", ContentBody = "yes" });
                return;
            }
            catch (Exception error) when (error is HttpRequestException or IOException or AmazonServiceException)
            {
                if (_process.HasExited || Stopwatch.GetElapsedTime(begun) > TimeSpan.FromMinutes(3))
                    throw new InvalidOperationException($"SeaweedFS did not start:\n{string.Join('\n', _lastLines)}", error);
            }
        }
    }

    public void Dispose()
    {
        _process.Kill();
        _process.WaitForExit();
        _process.Dispose();

        // No option moves these sockets.
        foreach (string service in s_services)
            File.Delete($"/tmp/seaweedfs-{service}-grpc-{PortOf(service) + 1}.sock");
    }

    // SeaweedFS cannot choose its ports. These lie below the ones that the system hands out, so they stay free until it has started.
    private static int FindPorts(int count)
    {
        while (true)
        {
            int first = RandomNumberGenerator.GetInt32(20_000, 32_000);
            if (Enumerable.Range(first, count).All(IsFree))
                return first;
        }
    }

    private static bool IsFree(int port)
    {
        try
        {
            using TcpListener listener = new(IPAddress.Loopback, port);
            listener.Start();
            return true;
        }
        catch (SocketException error) when (error.SocketErrorCode == SocketError.AddressAlreadyInUse)
        {
            return false;
        }
    }

    private int PortOf(string service) => _firstPort + (2 * Array.IndexOf(s_services, service));

    private void Keep(string? line)
    {
        _lastLines.Enqueue(line ?? "");
        if (_lastLines.Count > LinesKept)
            _lastLines.TryDequeue(out _);
    }
}
