using Azure.Storage.Blobs;
using ShardForge.Backup;

namespace ShardForge.Cli;

/// <summary>Parses and opens the address of a backup store. Credentials come from the environment, as in the vendors' own tools.</summary>
/// <remarks><code>
/// /mnt/backup                a folder
/// s3://bucket/prefix         AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, or a profile;
///                            AWS_ENDPOINT_URL for a non-Amazon store
/// azure://container/prefix   AZURE_STORAGE_CONNECTION_STRING
/// </code></remarks>
internal sealed class StoreAddress(string text) : IDisposable
{
    private const string S3 = "s3://", Azure = "azure://", AzureVariable = "AZURE_STORAGE_CONNECTION_STRING";

    private IDisposable? _opened;

    /// <summary>The folder's full path, or null if the address is an object store.</summary>
    public string? Folder => text.Contains("://", StringComparison.Ordinal) ? null : Path.GetFullPath(text);

    /// <exception cref="UsageException">The text is not a valid store address.</exception>
    public static string Check(string text)
    {
        string? scheme = text.StartsWith(S3, StringComparison.Ordinal) ? S3 : text.StartsWith(Azure, StringComparison.Ordinal)
            ? Azure : null;
        if (scheme is null && text.Contains("://", StringComparison.Ordinal))
            throw new UsageException($"'{text}' is not a valid store. Give a folder, s3://bucket/prefix or azure://container/prefix.");
        if (text.Length == 0 || (scheme is not null && (text.Length == scheme.Length || text[scheme.Length] == '/')))
            throw new UsageException($"'{text}' names no {(scheme is null ? "folder" : scheme == S3 ? "bucket" : "container")}.");
        return text;
    }

    /// <summary>Opens a store for reading or pruning. A missing folder is an error, because it means a typo or a lost mount.</summary>
    public IObjectStore OpenExisting() => Folder is { } folder && !Directory.Exists(folder)
        ? throw new DirectoryNotFoundException($"There is no folder '{folder}'.")
        : Open();

    public IObjectStore Open()
    {
        if (Folder is { } folder)
            return new FolderObjectStore(folder);
        if (text.StartsWith(S3, StringComparison.Ordinal))
        {
            S3ObjectStore store = new(text);
            _opened = store;
            return store;
        }

        if (Environment.GetEnvironmentVariable(AzureVariable) is not { Length: > 0 } connection)
            throw new UsageException($"For {Azure}, set the variable {AzureVariable} to the account's connection string.");
        string[] parts = text[Azure.Length..].Split('/', 2);
        return new AzureBlobObjectStore(new BlobContainerClient(connection, parts[0]), parts.Length > 1 ? parts[1] : "");
    }

    public void Dispose() => _opened?.Dispose();
}
