using System.Security.Cryptography;

namespace ShardForge.Tests.ObjectStores;

/// <summary>The servers of all tests: SeaweedFS for S3, and Azurite for Azure.</summary>
[SetUpFixture]
public sealed class Servers
{
    public const string Bucket = "backups", S3Key = "tests", S3Secret = "not-a-secret", AzureAccount = "tests";

    private const string InstalledIn = "SHARDFORGE_OBJECT_STORES";

    public static readonly string AzureKey = Convert.ToBase64String(RandomNumberGenerator.GetBytes(64));

    private static SeaweedServer? s_s3;
    private static ServerProcess? s_azure;
    private static DirectoryInfo? s_data;

    internal static Uri S3 => Require(s_s3?.Address);

    internal static Uri Azure => Require(s_azure?.Address);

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
        s_s3 = new SeaweedServer(Path.GetFullPath(Path.Combine(folder, "seaweedfs/bin/weed")), s_data.CreateSubdirectory("s3").FullName);
        Set("AWS_ENDPOINT_URL", S3.ToString());
        Set("AZURITE_ACCOUNTS", $"{AzureAccount}:{AzureKey}");
        s_azure = await ServerProcess.StartAsync(Path.Combine(folder, "node_modules/azurite/dist/src/blob/main.js"),
            "--silent", "--blobHost", "127.0.0.1", "--blobPort", "0", "--location", Path.Combine(s_data.FullName, "azure"),
            "--disableTelemetry", "--skipApiVersionCheck");
        await s_s3.CreateBucketAsync();
    }

    [OneTimeTearDown]
    public void Stop()
    {
        s_s3?.Dispose();
        s_azure?.Dispose();
        s_data?.Delete(recursive: true);
    }

    private static void Set(string name, string value) => Environment.SetEnvironmentVariable(name, value);

    private static Uri Require(Uri? address)
    {
        if (address is null)
            Assert.Ignore($"Install the servers with .ci/object-stores <folder>, and set {InstalledIn}=<folder>.");
        return address!;
    }
}
