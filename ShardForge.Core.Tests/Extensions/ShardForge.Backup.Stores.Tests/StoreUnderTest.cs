using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Azure.Core;
using Azure.Core.Pipeline;
using Azure.Storage;
using Azure.Storage.Blobs;
using ShardForge.Backup;

namespace ShardForge.Tests.ObjectStores;

public enum StoreKind
{
    Folder,
    S3,
    Azure,
}

/// <summary>An empty object store with short retry delays, and the fault-injecting network that leads to it.</summary>
internal sealed class StoreUnderTest : IDisposable
{
    private const int PageObjects = 7;

    private static readonly TimeSpan s_delay = TimeSpan.FromMilliseconds(1);

    private readonly IDisposable? _client;
    private readonly DirectoryInfo? _folder;

    private StoreUnderTest(IObjectStore store, Faults? faults = null, IDisposable? client = null, DirectoryInfo? folder = null) =>
        (Store, Network, _client, _folder) = (store, faults!, client, folder);

    public IObjectStore Store { get; }

    public Faults Network { get; }

    /// <summary>Creates the store. Only a test that waits for an attempt to time out sets <paramref name="timesOutSoon"/>.</summary>
    public static async Task<StoreUnderTest> CreateAsync(
        StoreKind kind, string secret = "", string place = Servers.Bucket, bool timesOutSoon = false)
    {
        TimeSpan limit = TimeSpan.FromSeconds(timesOutSoon ? 2 : 60);
        string prefix = $"a/{Guid.NewGuid():N}";
        if (kind == StoreKind.Folder)
        {
            DirectoryInfo folder = Directory.CreateTempSubdirectory("shardforge-store-");
            return new StoreUnderTest(new FolderObjectStore(folder.FullName), folder: folder);
        }

        if (kind == StoreKind.S3)
        {
            Faults network = new(new SocketsHttpHandler());
            AmazonS3Config config = new()
            {
                ServiceURL = Servers.S3.ToString(),
                AuthenticationRegion = "us-east-1",
                ForcePathStyle = true,
                MaxErrorRetry = 1,
                HttpClientFactory = new Clients(network),
                RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED,
                ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED,
            };
            BasicAWSCredentials credentials = secret.Length > 0 ? new("UNKNOWN", secret) : new(Servers.S3Key, Servers.S3Secret);
            PagingS3 client = new(credentials, config);
            return new StoreUnderTest(new S3ObjectStore(client, place, prefix, limit, s_delay), network, client);
        }

        Faults toAzure = new(new SocketsHttpHandler());
        BlobClientOptions options = new() { Transport = new HttpClientTransport(new HttpClient(toAzure)) };
        options.Retry.Delay = s_delay;
        options.Retry.MaxDelay = s_delay;
        options.Retry.NetworkTimeout = limit;
        options.AddPolicy(new Paging(), HttpPipelinePosition.PerCall);
        Uri address = new(Servers.Azure, $"{Servers.AzureAccount}/{place}");
        StorageSharedKeyCredential credential = new(Servers.AzureAccount, secret.Length > 0 ? secret : Servers.AzureKey);
        BlobContainerClient container = new(address, credential, options);
        if (secret.Length == 0 && place == Servers.Bucket)
            await container.CreateIfNotExistsAsync();
        return new StoreUnderTest(new AzureBlobObjectStore(container, prefix), toAzure);
    }

    public void Dispose()
    {
        _client?.Dispose();
        _folder?.Delete(recursive: true);
    }

    private sealed class Clients(HttpMessageHandler handler) : HttpClientFactory
    {
        public override HttpClient CreateHttpClient(IClientConfig clientConfig) => new(handler, disposeHandler: false);

        public override bool UseSDKHttpClientCaching(IClientConfig clientConfig) => false;
    }

    /// <summary>An S3 client that lists in short pages.</summary>
    private sealed class PagingS3(AWSCredentials credentials, AmazonS3Config config) : AmazonS3Client(credentials, config)
    {
        public override Task<ListObjectsV2Response> ListObjectsV2Async(
            ListObjectsV2Request request, CancellationToken cancellationToken = default)
        {
            request.MaxKeys = PageObjects;
            return base.ListObjectsV2Async(request, cancellationToken);
        }
    }

    /// <summary>Makes the Azure client list in short pages, like <see cref="PagingS3"/>.</summary>
    private sealed class Paging : HttpPipelineSynchronousPolicy
    {
        public override void OnSendingRequest(HttpMessage message)
        {
            if (message.Request.Uri.Query.Contains("comp=list", StringComparison.Ordinal) && message.Request.Method == RequestMethod.Get)
                message.Request.Uri.AppendQuery("maxresults", PageObjects.ToString());
        }
    }
}
