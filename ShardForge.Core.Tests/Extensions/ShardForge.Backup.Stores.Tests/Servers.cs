using System.Security.Cryptography;

namespace ShardForge.Tests.ObjectStores;

/// <summary>The servers of all tests: s3rver for S3, Azurite for Azure.</summary>
/// <remarks>
/// <c>SHARDFORGE_S3_PORT</c> names another S3 server on 127.0.0.1, such as SeaweedFS. It needs the bucket and the key below.
/// </remarks>
[SetUpFixture]
public sealed class Servers
{
    public const string Bucket = "backups", S3Key = "S3RVER", S3Secret = "S3RVER", AzureAccount = "tests";

    private const string InstalledIn = "SHARDFORGE_OBJECT_STORES";

    public static readonly string AzureKey = Convert.ToBase64String(RandomNumberGenerator.GetBytes(64));

    private static ServerProcess? s_s3, s_azure;
    private static DirectoryInfo? s_data;

    internal static Uri S3 =>
        Environment.GetEnvironmentVariable("SHARDFORGE_S3_PORT") is { } port
            ? new Uri($"http://127.0.0.1:{ushort.Parse(port)}")
            : AddressOf(s_s3);

    internal static Uri Azure => AddressOf(s_azure);

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        s_data = Directory.CreateTempSubdirectory("shardforge-stores-");

        // No client looks for credentials or a region outside of these tests.
        Set("AWS_EC2_METADATA_DISABLED", "true");
        Set("AWS_SHARED_CREDENTIALS_FILE", Path.Combine(s_data.FullName, "none"));
        Set("AWS_CONFIG_FILE", Path.Combine(s_data.FullName, "none"));
        Set("AWS_ACCESS_KEY_ID", S3Key);
        Set("AWS_SECRET_ACCESS_KEY", S3Secret);
        Set("AWS_REGION", "us-east-1");
        if (Environment.GetEnvironmentVariable(InstalledIn) is not { Length: > 0 } folder)
            return;
        string modules = Path.Combine(folder, "node_modules");

        // s3rver encrypts its continuation tokens with a cipher that needs the legacy OpenSSL provider of Node.js.
        s_s3 = await ServerProcess.StartAsync("--openssl-legacy-provider", Path.Combine(modules, "s3rver/bin/s3rver.js"),
            "--silent", "--address", "127.0.0.1", "--port", "0", "--directory", Path.Combine(s_data.FullName, "s3"),
            "--configure-bucket", Bucket);
        Set("AWS_ENDPOINT_URL", S3.ToString());
        Set("AZURITE_ACCOUNTS", $"{AzureAccount}:{AzureKey}");
        s_azure = await ServerProcess.StartAsync(Path.Combine(modules, "azurite/dist/src/blob/main.js"),
            "--silent", "--blobHost", "127.0.0.1", "--blobPort", "0", "--location", Path.Combine(s_data.FullName, "azure"),
            "--disableTelemetry", "--skipApiVersionCheck");
    }

    [OneTimeTearDown]
    public void Stop()
    {
        s_s3?.Dispose();
        s_azure?.Dispose();
        s_data?.Delete(recursive: true);
    }

    private static void Set(string name, string value) => Environment.SetEnvironmentVariable(name, value);

    private static Uri AddressOf(ServerProcess? server)
    {
        if (server is null)
            Assert.Ignore($"Install the servers with .ci/object-stores <folder>, and set {InstalledIn}=<folder>.");
        return server!.Address;
    }
}
