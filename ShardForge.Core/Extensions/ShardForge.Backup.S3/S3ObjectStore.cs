using System.Runtime.CompilerServices;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using ShardForge.Backup.ObjectStores;

namespace ShardForge.Backup;

/// <summary>Stores backups in an Amazon S3 bucket, or in an S3-compatible store such as MinIO, Ceph or Cloudflare R2.</summary>
/// <remarks>
/// A request is attempted up to five times within about 15 seconds after transient errors, in addition to the client's own retries. A
/// request times out after two minutes. The maximum object size is 78 GiB. The store needs the permissions <c>s3:PutObject</c>,
/// <c>s3:GetObject</c>, <c>s3:ListBucket</c>, <c>s3:DeleteObject</c> and <c>s3:AbortMultipartUpload</c>.
/// </remarks>
public sealed class S3ObjectStore : IObjectStore, IDisposable
{
    private const string Scheme = "s3://";
    private const int TriesMax = 5;
    private static readonly TimeSpan s_timeLimit = TimeSpan.FromMinutes(2), s_firstDelay = TimeSpan.FromSeconds(1);

    private readonly IAmazonS3 _client;
    private readonly string _bucket;
    private readonly ObjectNames _names;
    private readonly StoreRequests _requests;
    private readonly bool _isOwner;

    /// <summary>Creates a store that uses your own S3 client.</summary>
    /// <param name="client">The client, which the store does not dispose. For a non-Amazon store, set <c>RequestChecksumCalculation</c> and
    /// <c>ResponseChecksumValidation</c> to <c>WHEN_REQUIRED</c>, because many reject the newer checksums.</param>
    /// <param name="bucket">The bucket, which must exist.</param>
    /// <param name="prefix">The folder within the bucket, or empty for none.</param>
    public S3ObjectStore(IAmazonS3 client, string bucket, string prefix = "")
        : this(client, bucket, prefix, s_timeLimit, s_firstDelay)
    {
    }

    /// <summary>Creates a store with its own client, for an address such as <c>s3://bucket/prefix</c>.</summary>
    /// <remarks>
    /// Credentials, region and endpoint are found as in all AWS tools: in the environment (<c>AWS_ACCESS_KEY_ID</c>, <c>AWS_REGION</c>,
    /// <c>AWS_ENDPOINT_URL</c>), in the profile, or from the machine's IAM role.
    /// </remarks>
    /// <param name="address">The address, which must not contain credentials.</param>
    public S3ObjectStore(string address)
        : this(ParseAddress(address))
    {
    }

    internal S3ObjectStore(IAmazonS3 client, string bucket, string prefix, TimeSpan timeLimit, TimeSpan firstDelay)
    {
        ArgumentNullException.ThrowIfNull(client);
        ArgumentException.ThrowIfNullOrEmpty(bucket);
        (_client, _bucket, _names) = (client, bucket, new ObjectNames(prefix));
        _requests = new StoreRequests($"{Scheme}{bucket}/{_names.Folder}".TrimEnd('/'), S3Errors.Explain, TriesMax, timeLimit, firstDelay);
    }

    private S3ObjectStore((string Bucket, string Prefix) place)
        : this(CreateClient(), place.Bucket, place.Prefix) => _isOwner = true;

    /// <inheritdoc/>
    public Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(content);
        return new S3Upload(_client, _bucket, _names.KeyOf(name), _requests, name, onlyIfAbsent).RunAsync(content, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<Stream> OpenReadAsync(string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length ?? 0, nameof(length));
        string key = _names.KeyOf(name);
        string? version = null;
        return ObjectReader.OpenAsync(_requests, name, AskAsync, cancellationToken);

        async Task<ObjectContent> AskAsync(long read, CancellationToken token)
        {
            GetObjectRequest request = new() { BucketName = _bucket, Key = key, EtagToMatch = version };

            // HTTP has no empty range, so an empty read requests one byte to learn whether the object exists.
            long first = offset + read, last = length is { } bytes ? Math.Max(first, offset + bytes - 1) : long.MaxValue;
            if (first > 0 || length is not null)
                request.ByteRange = length is null ? new ByteRange($"bytes={first}-") : new ByteRange(first, last);
            GetObjectResponse answer = await _client.GetObjectAsync(request, token).ConfigureAwait(false);
            version = answer.ETag;
            return new ObjectContent(answer.ResponseStream, Math.Min(answer.ContentLength, length - read ?? long.MaxValue));
        }
    }

    /// <inheritdoc/>
    /// <remarks>The whole list is fetched before the first object is returned.</remarks>
    public async IAsyncEnumerable<StoredObject> ListAsync(
        string prefix = "", [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        List<StoredObject> found = [];
        ListObjectsV2Request request = new() { BucketName = _bucket, Prefix = _names.Folder + prefix };
        do
        {
            ListObjectsV2Response page = await _requests
                .SendAsync("list", $"'{prefix}'", token => _client.ListObjectsV2Async(request, token), cancellationToken)
                .ConfigureAwait(false);
            foreach (S3Object it in page.S3Objects ?? [])
            {
                if (_names.NameOf(it.Key) is { } name)
                    found.Add(new StoredObject(name, it.Size ?? 0));
            }

            request.ContinuationToken = page.IsTruncated == true ? page.NextContinuationToken : null;
        }
        while (request.ContinuationToken is not null);

        // Directory buckets and some non-Amazon stores do not list in key order.
        found.Sort(static (a, b) => string.CompareOrdinal(a.Name, b.Name));
        foreach (StoredObject it in found)
            yield return it;
    }

    /// <inheritdoc/>
    public async Task DeleteAsync(string name, CancellationToken cancellationToken = default)
    {
        DeleteObjectRequest request = new() { BucketName = _bucket, Key = _names.KeyOf(name) };
        try
        {
            await _requests
                .SendAsync("delete", name, token => _client.DeleteObjectAsync(request, token), cancellationToken).ConfigureAwait(false);
        }
        catch (StoreException error) when (error.Kind == StoreErrorKind.Absent)
        {
            // Amazon reports success for a missing object, but other stores report an error.
        }
    }

    /// <summary>Disposes the client if this store created it. A client passed to the constructor is left open.</summary>
    public void Dispose()
    {
        if (_isOwner)
            _client.Dispose();
    }

    // The message does not echo an invalid address, because it may contain credentials.
    private static (string Bucket, string Prefix) ParseAddress(string address)
    {
        ArgumentNullException.ThrowIfNull(address);
        string[] parts = address.StartsWith(Scheme, StringComparison.OrdinalIgnoreCase) ? address[Scheme.Length..].Split('/', 2) : [""];
        string bucket = parts[0];
        if (bucket.Length == 0 || !bucket.All(static it => char.IsAsciiLetterOrDigit(it) || it is '-' or '_' or '.'))
            throw new ArgumentException("An address is s3://bucket or s3://bucket/prefix, without credentials.", nameof(address));
        return (bucket, parts.Length == 2 ? parts[1] : "");
    }

    // A custom endpoint means a non-Amazon store, which usually needs path-style addressing. The endpoint is read from a throwaway
    // configuration, because reading it before the client is created sends that client to Amazon.
    internal static AmazonS3Client CreateClient() => new(new AmazonS3Config
    {
        RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED,
        ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED,
        ForcePathStyle = new AmazonS3Config().ServiceURL is not null,
    });
}
