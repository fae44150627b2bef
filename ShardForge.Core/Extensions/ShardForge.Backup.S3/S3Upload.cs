using Amazon.S3;
using Amazon.S3.Model;
using ShardForge.Backup.ObjectStores;

namespace ShardForge.Backup;

/// <summary>Uploads one object to an S3 bucket.</summary>
internal sealed class S3Upload(IAmazonS3 client, string bucket, string key, StoreRequests requests, string name, bool onlyIfAbsent)
    : Upload(requests, name, onlyIfAbsent)
{
    private const string IdHeader = "x-amz-meta-shardforge-upload", Absent = "*";

    private readonly List<PartETag> _parts = [];
    private string? _uploadId;

    private string? Condition => OnlyIfAbsent ? Absent : null;

    protected override Task PutAsync(Stream content, CancellationToken cancellationToken)
    {
        // Chunked encoding is off, because many non-Amazon stores reject individually signed chunks.
        PutObjectRequest request = new()
        {
            BucketName = bucket,
            Key = key,
            InputStream = content,
            UseChunkEncoding = false,
            IfNoneMatch = Condition,
        };
        request.Metadata[IdHeader] = Id;
        return client.PutObjectAsync(request, cancellationToken);
    }

    protected override async Task BeginAsync(CancellationToken cancellationToken)
    {
        InitiateMultipartUploadRequest request = new() { BucketName = bucket, Key = key };
        request.Metadata[IdHeader] = Id;
        _uploadId = (await client.InitiateMultipartUploadAsync(request, cancellationToken).ConfigureAwait(false)).UploadId;
    }

    protected override async Task PutPartAsync(int number, Stream content, CancellationToken cancellationToken)
    {
        UploadPartRequest request = new()
        {
            BucketName = bucket,
            Key = key,
            UploadId = _uploadId,
            PartNumber = number,
            PartSize = content.Length,
            InputStream = content,
            UseChunkEncoding = false,
        };
        UploadPartResponse answer = await client.UploadPartAsync(request, cancellationToken).ConfigureAwait(false);
        _parts.Add(new PartETag(number, answer.ETag));
    }

    protected override Task CommitAsync(CancellationToken cancellationToken)
    {
        CompleteMultipartUploadRequest request = new()
        {
            BucketName = bucket,
            Key = key,
            UploadId = _uploadId,
            PartETags = _parts,
            IfNoneMatch = Condition,
        };
        return client.CompleteMultipartUploadAsync(request, cancellationToken);
    }

    protected override Task AbandonAsync(CancellationToken cancellationToken)
    {
        AbortMultipartUploadRequest request = new() { BucketName = bucket, Key = key, UploadId = _uploadId };
        return client.AbortMultipartUploadAsync(request, cancellationToken);
    }

    protected override async Task<string?> ReadIdAsync(CancellationToken cancellationToken)
    {
        GetObjectMetadataRequest request = new() { BucketName = bucket, Key = key };
        return (await client.GetObjectMetadataAsync(request, cancellationToken).ConfigureAwait(false)).Metadata[IdHeader];
    }
}
