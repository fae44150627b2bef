using System.Runtime.CompilerServices;
using Azure;
using Azure.Storage.Blobs;
using Azure.Storage.Blobs.Models;
using Azure.Storage.Blobs.Specialized;
using ShardForge.Backup.ObjectStores;

namespace ShardForge.Backup;

/// <summary>Stores backups in an Azure Blob Storage container.</summary>
/// <remarks>
/// The client retries transient errors, according to <c>BlobClientOptions.Retry</c> (by default five times, in about half a minute). The
/// maximum object size is 390 GiB. The store needs the role <c>Storage Blob Data Contributor</c>, or a shared access signature (SAS) with
/// read, write, list and delete permissions.
/// </remarks>
public sealed class AzureBlobObjectStore : IObjectStore
{
    /// <summary>
    /// The metadata key that marks a folder. Accounts with a hierarchical namespace list folders as if they were objects.
    /// </summary>
    private const string FolderMark = "hdi_isfolder";

    // This is longer than all attempts of a client with default options together, each of which has its own timeout.
    private static readonly TimeSpan s_timeLimit = TimeSpan.FromMinutes(15);

    private readonly BlobContainerClient _container;
    private readonly ObjectNames _names;
    private readonly StoreRequests _requests;

    /// <summary>Creates a store that uses your own container client.</summary>
    /// <param name="container">The container, which must exist.</param>
    /// <param name="prefix">The folder within the container, or empty for none.</param>
    public AzureBlobObjectStore(BlobContainerClient container, string prefix = "")
    {
        ArgumentNullException.ThrowIfNull(container);
        (_container, _names) = (container, new ObjectNames(prefix));

        // The query string is left out, because it can contain a shared access signature.
        string address = container.Uri.GetComponents(UriComponents.SchemeAndServer | UriComponents.Path, UriFormat.UriEscaped);
        string store = $"{address}/{_names.Folder}".TrimEnd('/');
        _requests = new StoreRequests(store, AzureErrors.Explain, triesMax: 1, s_timeLimit, firstDelay: TimeSpan.Zero);
    }

    /// <inheritdoc/>
    public Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(content);
        BlockBlobClient blob = _container.GetBlockBlobClient(_names.KeyOf(name));
        return new AzureUpload(blob, _requests, name, onlyIfAbsent).RunAsync(content, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<Stream> OpenReadAsync(string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length ?? 0, nameof(length));
        BlobClient blob = _container.GetBlobClient(_names.KeyOf(name));
        ETag? version = null;
        return ObjectReader.OpenAsync(_requests, name, AskAsync, cancellationToken);

        async Task<ObjectContent> AskAsync(long read, CancellationToken token)
        {
            BlobDownloadOptions options = new() { Conditions = version is null ? null : new BlobRequestConditions { IfMatch = version } };

            // HTTP has no empty range, so an empty read requests one byte to learn whether the object exists.
            if (offset + read > 0 || length is not null)
                options.Range = new HttpRange(offset + read, length is { } bytes ? Math.Max(1, bytes - read) : null);
            BlobDownloadStreamingResult answer = await blob.DownloadStreamingAsync(options, token).ConfigureAwait(false);
            version = answer.Details.ETag;
            return new ObjectContent(answer.Content, Math.Min(answer.Details.ContentLength, length - read ?? long.MaxValue));
        }
    }

    /// <inheritdoc/>
    /// <remarks>The whole list is fetched before the first object is returned.</remarks>
    public async IAsyncEnumerable<StoredObject> ListAsync(
        string prefix = "", [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        List<StoredObject> found = [];
        GetBlobsOptions options = new() { Prefix = _names.Folder + prefix, Traits = BlobTraits.Metadata };
        string? next = null;
        do
        {
            Page<BlobItem> page = await _requests
                .SendAsync("list", $"'{prefix}'", token => ReadPageAsync(options, next, token), cancellationToken).ConfigureAwait(false);
            foreach (BlobItem it in page.Values)
            {
                if (_names.NameOf(it.Name) is { } name && it.Metadata?.ContainsKey(FolderMark) != true)
                    found.Add(new StoredObject(name, it.Properties.ContentLength ?? 0));
            }

            next = page.ContinuationToken;
        }
        while (!string.IsNullOrEmpty(next));

        // Accounts with a hierarchical namespace list folder by folder.
        found.Sort(static (a, b) => string.CompareOrdinal(a.Name, b.Name));
        foreach (StoredObject it in found)
            yield return it;
    }

    /// <inheritdoc/>
    public Task DeleteAsync(string name, CancellationToken cancellationToken = default)
    {
        BlobClient blob = _container.GetBlobClient(_names.KeyOf(name));
        return _requests.SendAsync("delete", name, DeleteAsync, cancellationToken);

        Task<Response<bool>> DeleteAsync(CancellationToken token) =>
            blob.DeleteIfExistsAsync(DeleteSnapshotsOption.IncludeSnapshots, conditions: null, token);
    }

    private async Task<Page<BlobItem>> ReadPageAsync(GetBlobsOptions options, string? next, CancellationToken cancellationToken)
    {
        await foreach (Page<BlobItem> page in _container.GetBlobsAsync(options, cancellationToken).AsPages(next).ConfigureAwait(false))
            return page;
        throw new InvalidOperationException("A list has at least one page.");
    }
}
