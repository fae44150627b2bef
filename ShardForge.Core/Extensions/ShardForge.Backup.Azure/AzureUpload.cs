using Azure;
using Azure.Storage.Blobs.Models;
using Azure.Storage.Blobs.Specialized;
using ShardForge.Backup.ObjectStores;

namespace ShardForge.Backup;

/// <summary>Uploads one object as an Azure block blob.</summary>
internal sealed class AzureUpload(BlockBlobClient blob, StoreRequests requests, string name, bool onlyIfAbsent)
    : Upload(requests, name, onlyIfAbsent)
{
    private const string IdName = "shardforge_upload";

    private readonly List<string> _blocks = [];

    private Dictionary<string, string> Metadata => new(StringComparer.Ordinal) { [IdName] = Id };

    private BlobRequestConditions? Conditions => OnlyIfAbsent ? new BlobRequestConditions { IfNoneMatch = ETag.All } : null;

    protected override Task PutAsync(Stream content, CancellationToken cancellationToken) =>
        blob.UploadAsync(content, new BlobUploadOptions { Metadata = Metadata, Conditions = Conditions }, cancellationToken);

    protected override Task BeginAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    protected override async Task PutPartAsync(int number, Stream content, CancellationToken cancellationToken)
    {
        // Staged blocks belong to the blob's name and not to an upload, so two writers must use different block ids.
        string block = Convert.ToBase64String(System.Text.Encoding.ASCII.GetBytes($"{Id}-{number:D6}"));
        await blob.StageBlockAsync(block, content, options: null, cancellationToken).ConfigureAwait(false);
        _blocks.Add(block);
    }

    protected override Task CommitAsync(CancellationToken cancellationToken) =>
        blob.CommitBlockListAsync(_blocks, new CommitBlockListOptions { Metadata = Metadata, Conditions = Conditions }, cancellationToken);

    /// <summary>Does nothing: Azure has no request to remove uncommitted blocks, and deletes them itself after a week.</summary>
    protected override Task AbandonAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    protected override async Task<string?> ReadIdAsync(CancellationToken cancellationToken)
    {
        BlobProperties properties = await blob.GetPropertiesAsync(conditions: null, cancellationToken).ConfigureAwait(false);
        return properties.Metadata.TryGetValue(IdName, out string? id) ? id : null;
    }
}
