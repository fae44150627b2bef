using Amazon.S3;
using Amazon.S3.Model;
using Azure.Storage.Blobs;
using ShardForge.Backup;

namespace ShardForge.Tests.ObjectStores;

/// <summary>Tests object stores that are created from just an address.</summary>
public sealed class AddressTests
{
    [Test]
    public async Task An_address_is_enough_where_the_environment_has_the_credentials()
    {
        Uri server = Servers.S3;

        // Check the endpoint before anything is sent, so that no request goes to Amazon.
        using (AmazonS3Client client = S3ObjectStore.CreateClient())
        {
            string url = client.DetermineServiceOperationEndpoint(new PutObjectRequest { BucketName = Servers.Bucket }).URL;
            Assert.That(url, Is.EqualTo($"{server}{Servers.Bucket}/"));
        }

        using S3ObjectStore store = new($"s3://{Servers.Bucket}/from/address/"), above = new($"s3://{Servers.Bucket}");
        await store.PutAsync("a", new MemoryStream([1]));
        Assert.That(await above.ListAsync("from/").ToListAsync(), Is.EqualTo(new[] { new StoredObject("from/address/a", 1) }));
    }

    [Test]
    public void An_invalid_address_is_rejected_without_being_echoed()
    {
        foreach (string address in new[] { "", "bucket", "s3://", "s3:///a", "https://bucket", "s3://key:secret@bucket/a", "s3://b/../a" })
        {
            ArgumentException refused = Assert.Catch<ArgumentException>(() => new S3ObjectStore(address).Dispose())!;
            Assert.That(refused.Message, Does.Not.Contain("secret"), address);
        }
    }

    [Test]
    public async Task A_shared_access_signature_appears_in_no_message()
    {
        Uri address = new(Servers.Azure, $"{Servers.AzureAccount}/{Servers.Bucket}?sv=2024-11-04&sp=rw&sig=c2VjcmV0");
        BlobContainerClient container = new(address);
        IOException error =
            (await Assert.CatchAsync<IOException>(() => new AzureBlobObjectStore(container).PutAsync("a", new MemoryStream())))!;
        Assert.That(error.Message, Does.Contain($"{Servers.AzureAccount}/{Servers.Bucket}").And.Contain("(403)"));
        Assert.That(error.ToString(), Does.Not.Contain("c2VjcmV0"));
    }
}
