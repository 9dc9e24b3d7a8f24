FROM python:3.13-slim
WORKDIR /app
COPY requirements.txt .
RUN pip install --no-cache-dir -r requirements.txt && install -d -o nobody /uploads
COPY migrations migrations
COPY *.py ./
ENV PYTHONUNBUFFERED=1
USER nobody
EXPOSE 8000
CMD ["python", "shop.py"]
